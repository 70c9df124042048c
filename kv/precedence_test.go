package kv

import "testing"

func TestPrecedence(t *testing.T) {
	write := []Write{{Key: Key("k")}}
	release := []Write{{Key: Key("k"), Expect: Expect{Kind: ExpectVersion, Version: VersionImpossible}}}
	for want, requests := range map[Precedence][]Request{
		Starting: {
			{Read: &Read{}},
			{Read: &Read{Protect: &Protection{For: ClaimTimeout}}},
			{Scan: &Scan{}},
			{Commit: &Commit{Writes: write}},
			{Revisioned: &RevisionedRequest{Range: &Range{}}},
			{Revisioned: &RevisionedRequest{Transaction: &Transaction{}}},
			{Revisioned: &RevisionedRequest{Lease: &LeaseRequest{Grant: &LeaseGrant{}}}},
		},
		Continuing: {
			{Read: &Read{Timestamp: 1}},
			{Scan: &Scan{Timestamp: 1}},
			{Commit: &Commit{Start: 1, Writes: write}},
			{Revisioned: &RevisionedRequest{Range: &Range{Revision: 1}}},
		},
		Finishing: {
			*TimestampRequest(),
			{Outcome: &OutcomeOf{}},
			{Read: &Read{Protect: &Protection{}}},
			{Commit: &Commit{Writes: release}},
			{Revisioned: &RevisionedRequest{Lease: &LeaseRequest{Renew: []LeaseID{1}}}},
			{Revisioned: &RevisionedRequest{Lease: &LeaseRequest{Revoke: 1}}},
			{Revisioned: &RevisionedRequest{Receipt: &ReceiptQuery{}}},
		},
	} {
		for i, q := range requests {
			if got := q.Precedence(); got != want {
				t.Errorf("request %d of precedence %d has %d", i, want, got)
			}
		}
	}
}
