package redact

import "testing"

func TestText(t *testing.T) {
	for text, want := range map[string]string{
		`partition 5 was split off partition 4 at "a\"b\\": too large`: `partition 5 was split off partition 4 at (hidden): too large`,
		`user "ann" is granted read on prefix "p/" of keyspace "shop"`: `user (hidden) is granted read on prefix (hidden) of keyspace "shop"`,
		`etcd role "r" is granted a permission at "shortened\...`:      `etcd role (hidden) is granted a permission at (hidden)`,
		`engine key 6400000002736563726574 is not a valid lock key`:    `engine key (hidden) is not a valid lock key`,
		`a new sentence about "ann" ("p/")`:                            `a new sentence about (hidden) ((hidden))`,
		`user "shortened...; key "k" is hot`:                           `user (hidden)`,
		`key "a " ("secret")`:                                          `key (hidden)`,
		`user "keyspace \"a\" b" is added`:                             `user (hidden) is added`,
		`--prefer-leaders "region=eu" matches no node`:                 `--prefer-leaders "region=eu" matches no node`,
		`span [8000271161, 8000271162) lacks key 8001117161`:           `span [(hidden), (hidden)) lacks key (hidden)`,
		`split at @("a b",909,("c",uuid(0a-1b))): too large`:           `split at (hidden): too large`,
		`prefix "app/"@("u",7) of keyspace "shop"`:                     `prefix (hidden) of keyspace "shop"`,
		`key @(7,"shortened...; key "k" is hot`:                        `key (hidden)`,
		`key "a@(b c" is hot`:                                          `key (hidden) is hot`,
		`node 2 at 10.0.0.1:7400 has 1000000 keys`:                     `node 2 at 10.0.0.1:7400 has 1000000 keys`,
	} {
		if got := Text(text); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}
