package users

import (
	"fmt"
	"strings"

	"github.com/kvd-db/kvd/kv"
)

func hotKeysFollowGrants(s *scene) {
	user, db := s.user("analyst", reads("hashed", "hot/own")), s.admin.In("hashed")
	s.cluster.Eventually(s, "the hot keys are listed", func() error {
		for range 20 {
			s.ok(s.put(db, "hot/own"))
			s.ok(s.put(db, "hot/secret\x1b[2J"))
		}
		if out := s.cluster.CLI(s, "hot", "-o", "table", "--limit", "0").String(); !strings.Contains(out, "hot/secret") || strings.Contains(out, "\x1b") {
			return fmt.Errorf("an admin sees %q", out)
		}
		told, err := user.Admin().HotKeys(s.ctx)
		if err != nil {
			return err
		}
		hot := kv.HottestKeys(told.Nodes...)
		if len(hot) == 0 {
			return fmt.Errorf("the user sees no key on %d nodes", len(told.Nodes))
		}
		if len(hot) > 1 || !strings.HasSuffix(string(hot[0].Key), "hot/own") || hot[0].Writes == 0 {
			s.Fatalf("the user sees %+v", hot)
		}
		return nil
	})
}
