package backup

import "github.com/kvd-db/kvd/internal/testenv"

func init() { testenv.IsolateAWS() }
