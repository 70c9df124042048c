package replication

import (
	"time"

	"github.com/kvd-db/kvd/kv"
)

// Params are the timing constants of a cluster (L58).
type Params struct {
	HeartbeatInterval time.Duration // interval between a node's requests for support
	SupportDuration   time.Duration // duration of a promise of support (D in Margin); the same on all nodes
	ClockRateErrorPPM int64         // maximum clock drift of a node in parts per million (r in Margin)
	RaftTick          time.Duration // interval between Raft ticks of groups that are not idle
	ElectionTicks     int           // election timeout in Raft ticks; at least SupportDuration/RaftTick
	HeartbeatTicks    int           // Raft heartbeat interval in Raft ticks
	CampaignWait      time.Duration // delay of the first campaign after a promise expires (L32)
	CampaignRank      time.Duration // delay between the campaigns of successive voters (L34)
	CampaignJitter    time.Duration
	CampaignRetry     time.Duration // a pre-candidate retries after 1 to 2 times this delay (L35)
	CandidateRetry    time.Duration // a candidate retries after 1 to 3 times this delay (L35)
	CampaignsPerTick  int           // maximum number of campaigns started per Tick
	ProposalAgeMax    time.Duration // a leader that commits nothing for this long transfers leadership (L68)
}

// DefaultParams returns the default timing constants, which were chosen by measurement.
func DefaultParams() Params {
	return Params{
		HeartbeatInterval: 100 * time.Millisecond, SupportDuration: 600 * time.Millisecond, ClockRateErrorPPM: 10_000,
		RaftTick: 50 * time.Millisecond, ElectionTicks: 12, HeartbeatTicks: 2,
		CampaignWait: 5 * time.Millisecond, CampaignRank: 100 * time.Millisecond, CampaignJitter: 10 * time.Millisecond,
		CampaignRetry: 60 * time.Millisecond, CandidateRetry: 150 * time.Millisecond, CampaignsPerTick: 64,
		ProposalAgeMax: 2 * time.Second,
	}
}

// Margin returns the time that the requesting node subtracts from a promise: D * 2r/(1+r) + 1 ms.
// This makes the promise expire on the requester before it expires on the supporter, despite clock
// drift (L3).
func (p Params) Margin() time.Duration {
	drift := int64(p.SupportDuration) * 2 * p.ClockRateErrorPPM / (1_000_000 + p.ClockRateErrorPPM)
	return time.Duration(drift) + time.Millisecond
}

// Validate returns an error if the constants violate the assumptions that leases depend on.
func (p Params) Validate() error {
	switch {
	case p.HeartbeatInterval <= 0 || p.SupportDuration < 4*p.HeartbeatInterval:
		return kv.Errorf(kv.Invalid, "support duration %s is shorter than four heartbeat intervals of %s; increase it",
			p.SupportDuration, p.HeartbeatInterval)
	case p.RaftTick <= 0 || time.Duration(p.ElectionTicks)*p.RaftTick < p.SupportDuration:
		return kv.Errorf(kv.Invalid,
			"election timeout of %d ticks of %s is shorter than the support duration %s; increase it",
			p.ElectionTicks, p.RaftTick, p.SupportDuration)
	}
	return nil
}
