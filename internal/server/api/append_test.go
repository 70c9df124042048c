package api

import (
	"testing"

	"github.com/kvd-db/kvd/proto/apipb"
)

func TestAppendsIgnoreNoField(t *testing.T) {
	log := &apipb.Write_Append{Append: &apipb.Append{Prefix: []byte("log/")}}
	if why := malformed(&apipb.Write{Op: log, Lease: new(int64(1))}); why != "" {
		t.Error(why)
	}
	for _, w := range []*apipb.Write{
		{Op: &apipb.Write_Append{}},
		{Op: log, Key: []byte("k")},
		{Op: log, Expect: &apipb.Expect{Is: &apipb.Expect_Exists{}}},
		{Op: log, KeepTtl: true},
		{Op: log, NoTtl: true},
	} {
		if malformed(w) == "" {
			t.Errorf("%v is accepted", w)
		}
	}
}
