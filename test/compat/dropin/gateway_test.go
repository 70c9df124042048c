package dropin

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

// gatewayRequests has one request per line: the number of messages to read from the response, the
// path and the body.
const gatewayRequests = `
1 /v3/kv/put {"key":"YQ==","value":"MQ==","unknown":true}
1 /v3beta/kv/put {"key":"YQ==","value":"Mg==","prevKv":true}
1 /v3/kv/put {"key":"Yg==","value":"-_8"}
1 /v3/kv/range {"key":"AA==","range_end":"AA==","limit":1,"sort_order":"DESCEND"}
1 /v3/kv/range {"key":"YQ==","revision":"2"}
1 /v3/kv/range {"key":"eg=="}
1 /v3/kv/range {"key":"YQ==","revision":99}
1 /v3/kv/range
1 /v3/kv/put {"key":"not base64"}
1 /v3/kv/put {"key":
1 /v3/kv/absent {}
1 /v3/kv/txn {"compare":[{"key":"YQ==","target":"CREATE","create_revision":0}],"failure":[{"request_range":{"key":"YQ=="}}]}
1 /v3/kv/txn {"compare":[{"key":"YQ==","target":3,"value":"Mg=="}],"success":[{"requestDeleteRange":{"key":"YQ==","prev_kv":true}}]}
2 /v3/watch {"create_request":{"key":"YQ==","start_revision":3,"prev_kv":true}}
1 /v3/kv/compaction {"revision":4}
2 /v3/watch {"create_request":{"key":"YQ==","start_revision":2}}
1 /v3/lease/grant {"ID":7,"TTL":600}
1 /v3/lease/grant {"ID":7,"TTL":600}
1 /v3/kv/put {"key":"Yw==","lease":8}
3 /v3/lease/keepalive {"ID":"7"}{"ID":"7"}
2 /v3/lease/keepalive {"ID":"8"}
1 /v3/lease/timetolive {"ID":8}
1 /v3/kv/lease/leases {}
1 /v3/lock/lock {"name":"bA==","lease":7}
1 /v3/lock/unlock {"key":"bC83"}
1 /v3/election/leader {"name":"ZQ=="}
1 /v3/election/campaign {"name":"ZQ==","lease":7,"value":"MQ=="}
1 /v3/election/proclaim {"leader":{"name":"ZQ==","key":"ZS83","rev":8,"lease":7},"value":"Mg=="}
1 /v3/election/observe {"name":"ZQ=="}
1 /v3/election/resign {"leader":{"name":"ZQ==","key":"ZS83","rev":8,"lease":7}}
1 /v3/kv/lease/revoke {"ID":7}
1 /v3/kv/deleterange {"key":"AA==","range_end":"AA=="}
1 /v3/maintenance/alarm {}
`

// authRequests are sent without a token, with a wrong one, and as each user.
const authRequests = `
1 /v3/kv/put {"key":"L3NlcnZpY2UvYQ=="}
1 /v3/kv/range {"key":"YQ=="}
1 /v3/watch {"create_request":{"key":"YQ=="}}
1 /v3/auth/role/get {"role":"service"}
1 /v3/auth/user/list {}
1 /v3/auth/authenticate {"name":"app","password":"wrong"}
`

func TestGateway(t *testing.T) {
	var control []string
	onBoth(t, func(t *testing.T, program string) {
		c := startCluster(t, program, serverCerts{})
		follower := (c.leader() + 1) % len(c.members)
		got := c.transcript(follower, gatewayRequests)
		c.enableAuth()
		for _, user := range []string{"app", "root"} {
			c.logIn(user)
			got = append(got, c.transcript(0, authRequests)...)
		}
		for _, c.token = range []string{"", "wrong.1"} {
			got = append(got, c.transcript(0, authRequests)...)
		}
		if control == nil {
			control = got
		}
		for i := range got {
			if got[i] != control[i] {
				t.Errorf("the responses differ:\netcd: %s\nkvd:  %s", control[i], got[i])
			}
		}
	})
}

// transcript sends each request, and returns it with the status and the messages of its response.
func (c *gateways) transcript(member int, requests string) (all []string) {
	for line := range strings.SplitSeq(strings.TrimSpace(requests), "\n") {
		path, body, _ := strings.Cut(line[2:], " ")
		r, err := c.open(member, path, body)
		noError(c.t, err)
		line, messages, d := fmt.Sprint(line, " => ", r.StatusCode), int(line[0]-'0'), json.NewDecoder(r.Body)
		for range messages {
			var m map[string]any
			err := d.Decode(&m)
			line += fmt.Sprint(" ", withoutIdentity(m), err)
		}
		noError(c.t, r.Body.Close())
		all = append(all, line)
	}
	return all
}

// withoutIdentity removes the fields that differ between any two clusters, the field in which kvd
// repeats an error's text for older clients, and the spaces that protobuf varies in its errors.
func withoutIdentity(m map[string]any) map[string]any {
	if m["compact_revision"] != nil {
		delete(m, "header") // etcd leaves out the revision
	}
	for name, value := range m {
		text, isText := value.(string)
		if inner, ok := value.(map[string]any); ok {
			withoutIdentity(inner)
		} else if name == "cluster_id" || name == "member_id" || name == "raft_term" || name == "error" {
			delete(m, name)
		} else if isText {
			m[name] = strings.Join(strings.Fields(text), " ")
		}
	}
	return m
}
