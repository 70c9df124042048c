package wire

import (
	"context"

	"google.golang.org/grpc/metadata"
)

// A client announces that it knows of lifetimes that are stored with their keys, so that a node can tell it
// from a client of release 0.6.0 (rule V12). Nodes of that release ignore both forms.
const (
	announceMark   = "\xff\x04" // like acceptsParts, it cannot be mistaken for a locality
	announceHeader = "kvd-lifetimes"
)

// AppendAnnouncement appends the frame that announces the client of a stream. It is a cancel frame with ID 0.
func AppendAnnouncement(b []byte) []byte {
	return endFrame(append(beginFrame(b, FrameCancel, 0), announceMark...), len(b))
}

// Announces reports whether the frame was written by AppendAnnouncement.
func (f *Frame) Announces() bool {
	return f.Type == FrameCancel && f.ID == 0 && string(f.Body) == announceMark
}

// Announce returns a context whose gRPC calls announce their client.
func Announce(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, announceHeader, "1")
}

// WasAnnounced reports whether the incoming call of ctx was made with Announce.
func WasAnnounced(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, announceHeader)) > 0
}
