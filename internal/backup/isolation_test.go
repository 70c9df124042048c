package backup

import "github.com/kvd-db/kvd/internal/testkit/testenv"

func init() { testenv.IsolateAWS() }
