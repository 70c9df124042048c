package client_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/kvd-db/kvd/client"
	"github.com/kvd-db/kvd/kv"
)

func TestDeletedRangeSparesFence(t *testing.T) {
	c := newWorld(t, 3).open(t)
	longest := "job/" + strings.Repeat("f", kv.KeyBytesMax-4)
	for _, fence := range []string{"job/fence", "job/", longest} {
		// Each step is f for the fence, r for the range, or d or p for a deletion or a put of the fence.
		for _, x := range []struct {
			steps  string
			token  uint64
			fenced bool
			want   string
		}{
			{"fr", 9, false, "9"},
			{"rf", 9, false, "9"},
			{"rfr", 9, false, "9"},
			{"fr", 7, false, "7"},
			{"rf", 7, false, "7"},
			{"rf", 6, true, "7"},
			{"fdr", 9, false, ""},
			{"rfd", 7, false, ""},
			{"r", 0, false, ""},
			{"prf", 6, true, "7"},
			{"prf", 7, false, "7"},
			{"pfr", 6, true, "7"},
			{"pfr", 7, false, "7"},
			{"dfr", 6, true, "7"},
			{"dfr", 9, false, "9"},
		} {
			for _, key := range []string{"job/a", "job/z", fence + "\x00"[:min(1, kv.KeyBytesMax-len(fence))], fence} {
				if _, err := c.Put(t.Context(), []byte(key), []byte("7")); err != nil {
					t.Fatal(err)
				}
			}
			_, err := c.Update(t.Context(), func(ctx context.Context, tx *client.Tx) error {
				for _, step := range x.steps {
					switch step {
					case 'r':
						tx.DeletePrefix([]byte("job/"))
					case 'd':
						tx.Delete([]byte(fence))
					case 'p':
						tx.Put([]byte(fence), []byte("1"))
					default:
						if err := tx.Fence(ctx, []byte(fence), x.token); err != nil {
							return err
						}
					}
				}
				return nil
			})
			if errors.Is(err, client.ErrFenced) != x.fenced || err != nil && !x.fenced {
				t.Fatalf("%.12q, %+v: %v", fence, x, err)
			}
			got := ""
			for p, err := range c.Scan(t.Context(), client.Prefix([]byte("job/"))) {
				switch {
				case err != nil:
					t.Fatal(err)
				case string(p.Key) == fence:
					got = string(p.Value)
				case !x.fenced:
					t.Errorf("%.12q, %+v: %.12q is left", fence, x, p.Key)
				}
			}
			if got != x.want {
				t.Errorf("%.12q, %+v: the fence holds %q", fence, x, got)
			}
		}
	}
}
