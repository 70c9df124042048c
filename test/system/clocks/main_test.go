package clocks

import (
	"testing"

	"github.com/kvd-db/kvd/internal/testkit/testenv"
)

func TestMain(m *testing.M) { testenv.LongPackage(m.Run) }
