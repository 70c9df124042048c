package wire

import (
	"github.com/kvd-db/kvd/kv"
	"github.com/kvd-db/kvd/proto/kvpb"
)

func clientMessage(u kv.ClientUsage) *kvpb.ClientUsage {
	return &kvpb.ClientUsage{
		User: u.User, Address: u.Address, Keyspace: u.Keyspace, Requests: u.Requests,
		Errors: u.Errors, Limited: u.Limited,
		ReadBytes: u.ReadBytes, WrittenBytes: u.WrittenBytes, Connections: u.Connections,
		RequestsPerSecond: u.RequestsPerSecond, BytesPerSecond: u.BytesPerSecond,
	}
}

func clientOf(m *kvpb.ClientUsage) kv.ClientUsage {
	return kv.ClientUsage{
		User: m.GetUser(), Address: m.GetAddress(), Keyspace: m.GetKeyspace(), Requests: m.GetRequests(),
		Errors: m.GetErrors(), Limited: m.GetLimited(),
		ReadBytes: m.GetReadBytes(), WrittenBytes: m.GetWrittenBytes(), Connections: m.GetConnections(),
		RequestsPerSecond: m.GetRequestsPerSecond(), BytesPerSecond: m.GetBytesPerSecond(),
	}
}

func restrictionMessage(r kv.Restriction) *kvpb.Restriction {
	return &kvpb.Restriction{
		User: r.User, Keyspace: uint32(r.Keyspace), Requests: r.Requests, Bytes: r.Bytes,
		Connections: r.Connections, Protected: r.Protected,
	}
}

func restrictionOf(m *kvpb.Restriction) kv.Restriction {
	return kv.Restriction{
		User: m.GetUser(), Keyspace: kv.KeyspaceID(m.GetKeyspace()),
		Requests: m.GetRequests(), Bytes: m.GetBytes(), Connections: m.GetConnections(), Protected: m.GetProtected(),
	}
}
