package backup

import (
	"context"

	"github.com/kvd-db/kvd/kv"
)

// restriction is a kv.Restriction in the stored format.
type restriction struct {
	Requests    int64 `json:"requests,omitempty"`
	Bytes       int64 `json:"bytes,omitempty"`
	Connections int64 `json:"connections,omitempty"`
	Protected   bool  `json:"protected,omitempty"`
}

func restrictionOf(r kv.Restriction) restriction {
	return restriction{r.Requests, r.Bytes, r.Connections, r.Protected}
}

// restoreRestrictions gives their restrictions to the keyspaces that keep their names, and to the users if
// those come from the backup. It changes none that the cluster has.
func (r *restorer) restoreRestrictions(ctx context.Context, c *Chain) error {
	var changes []kv.RestrictionChange
	add := func(user string, k kv.Keyspace, x restriction) {
		if x != (restriction{}) && r.policy.Policy.Restriction(user, k.ID) == (kv.Restriction{}) {
			changes = append(changes, kv.RestrictionChange{
				User: user, Keyspace: k.Name, Requests: &x.Requests, Bytes: &x.Bytes,
				Connections: &x.Connections, Protected: &x.Protected,
			})
		}
	}
	for _, t := range r.targets {
		if saved := t.from.top(); t.Name == saved.Name {
			add("", t.Keyspace, saved.Restriction)
		}
	}
	for _, u := range c.newest.Users {
		if r.revives() && (c.only == "" || u.hasGrantOn(r.targets[0].from.top().ID)) {
			add(u.Name, kv.Keyspace{}, u.Restriction)
		}
	}
	for _, change := range changes {
		switch _, err := r.askPolicy(ctx, kv.PolicyRequest{Restrict: &change}); kv.KindOf(err) {
		case 0:
		case kv.NotFound:
			r.losef("could not restore the limits or the protection of %q: %s",
				change.User+change.Keyspace, kv.AsError(err).Message)
		default:
			return err
		}
	}
	return nil
}
