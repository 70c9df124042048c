package wire

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/kvd-db/kvd/kv"
)

// The part number of a request frame selects the operation and its layout. Rarely used options have
// their own numbers, so that common requests stay short.
const (
	partRead        = 1
	partScan        = 2
	partCommit      = 3 // a commit without Age and Parts
	partOutcome     = 4 // an outcome query with AskFinal
	partReadStamped = 5
	partTransaction = 6 // a commit with Age, Parts or both
	partReadStale   = 7 // a read with Claim, Newest, Unchanged or kv.Stale
	lastSharedPart  = partReadStale
	partAsk         = 8 // part numbers 8 to 12 are sent only by nodes
	partPrepare     = 9
	partResolve     = 10
	partLock        = 11 // a Prepare with InMemory
	partStage       = 12
	lastNodePart    = partStage
	// Part number 13 is not to be reused: clients of release 0.6.0 send it as an optional request,
	// and stop doing so when it is rejected as invalid. The remaining numbers are sent only by
	// clients.
	partRevisioned     = 14
	partFeed           = 15 // a scan with a Feed
	partAcross         = 16 // a list of kv.Portion, and then a read, scan or feed
	lastClientOnlyPart = partAcross

	partTraced = 0x80 // added to any part number to request timing
)

// The flags of a scan.
const (
	scanReverse   = 1
	scanKeysOnly  = 2
	scanCountOnly = 4
	scanFollower  = 8
	scanNotBefore = 16  // the Stale.NotBefore timestamp follows
	scanNewest    = 32  // kv.Scan.Newest is set
	scanAfter     = 64  // the Scan.After timestamp follows; rejected by the first release
	scanEstimate  = 128 // rejected before cluster version 13
)

// The flags of partReadStale.
const (
	readStamped  = 1
	readFollower = 2
	readClaim    = 4 // the kv.Age in Read.Claim follows
	// The first release does not know the following flags, and rejects the request.
	readNewest    = 8  // with readClaim, it stands for Read.Pending
	readUnchanged = 16 // the Read.Unchanged timestamp follows
	readProtect   = 32 // Read.Protect follows the age; unknown before release 0.4.0
	readExtend    = 64 // Protection.Extend is set; unknown before release 0.5.0
	readUntil     = 128
)

// Op is a decoded request with inline storage for its operation, so that a single-key read or write
// takes one allocation, or none if the Op is in a slab. It must not be copied after decoding,
// because Request points into it.
type Op struct {
	Timeout time.Duration // counted from arrival; 0 means kv.RequestTimeoutDefault
	Request kv.Request

	read   kv.Read
	commit kv.Commit
	key    [1]kv.Key
	write  [1]kv.Write
}

// AppendRequest appends a request frame. Exactly one operation must be set in q.
func AppendRequest(b []byte, id uint64, timeout time.Duration, q *kv.Request) []byte {
	return endFrame(appendRequest(beginRequest(b, id, timeout), q, nil), len(b))
}

func beginRequest(b []byte, id uint64, timeout time.Duration) []byte {
	b = beginFrame(b, FrameRequest, id)
	return binary.AppendUvarint(b, uint64(min(max(timeout, 0), TimeoutMax)/time.Millisecond))
}

// appendRequest appends q. If omit is not nil, it receives the long values of a commit instead of b.
func appendRequest(b []byte, q *kv.Request, omit *omitted) []byte {
	b = binary.AppendUvarint(b, uint64(q.Partition))
	b = binary.AppendUvarint(b, uint64(q.Generation))
	part := len(b)
	if all := q.Portions(); len(all) > 0 {
		b = appendPortions(append(b, partAcross), all)
	}
	b = appendPart(b, q, omit)
	b[part] |= flag(q.Trace, partTraced)
	return b
}

// appendPart appends the part number and the operation of q.
func appendPart(b []byte, q *kv.Request, omit *omitted) []byte {
	switch {
	case q.Read != nil:
		return appendExpiryOptions(appendRead(b, q.Read), q.Read.ExpiryOptions)
	case q.Scan != nil && q.Scan.Feed != nil:
		return appendExpiryOptions(appendFeed(append(b, partFeed), q.Scan), q.Scan.ExpiryOptions)
	case q.Scan != nil:
		return appendExpiryOptions(appendScan(append(b, partScan), q.Scan), q.Scan.ExpiryOptions)
	case q.Commit != nil:
		return appendCommit(b, q.Commit, omit)
	case q.Outcome != nil:
		return appendOutcome(b, q.Outcome)
	case q.Revisioned != nil:
		return appendRevisioned(append(b, partRevisioned), q.Revisioned)
	case q.Prepare != nil:
		return appendPrepare(b, q.Prepare)
	case q.Stage != nil:
		return appendStage(append(b, partStage), q.Stage)
	case q.Resolve != nil:
		return appendResolve(append(b, partResolve), q.Resolve)
	}
	return append(b, 0)
}

func appendRead(b []byte, q *kv.Read) []byte {
	switch {
	case q.Stale != kv.Stale{} || !q.Claim.IsZero() || q.Newest || q.Unchanged != 0 || q.Until != 0:
		b = append(b, partReadStale,
			flag(q.Stamped, readStamped)|flag(q.Follower, readFollower)|flag(!q.Claim.IsZero(), readClaim)|
				flag(q.Newest || q.Pending, readNewest)|flag(q.Unchanged != 0, readUnchanged)|
				flag(q.Protect != nil, readProtect)|flag(q.Protect != nil && q.Protect.Extend, readExtend)|
				flag(q.Until != 0, readUntil))
		b = appendTimestamp(b, q.NotBefore)
		if !q.Claim.IsZero() {
			b = append(b, q.Claim[:]...)
		}
		if p := q.Protect; p != nil {
			b = appendBody(appendVarint(b, int64(p.For)), p.Reads, p.Spans, p.Writes, nil)
		}
		if q.Unchanged != 0 {
			b = appendTimestamp(b, q.Unchanged)
		}
		if q.Until != 0 {
			b = appendTimestamp(b, q.Until)
		}
	case q.Stamped:
		b = append(b, partReadStamped)
	default:
		b = append(b, partRead)
	}
	b = appendTimestamp(b, q.Timestamp)
	b = binary.AppendUvarint(b, uint64(len(q.Keys)))
	for _, k := range q.Keys {
		b = kv.AppendBytes(b, k)
	}
	return b
}

func appendScan(b []byte, q *kv.Scan) []byte {
	b = appendTimestamp(b, q.Timestamp)
	b = append(b, flag(q.Reverse, scanReverse)|flag(q.KeysOnly, scanKeysOnly)|flag(q.CountOnly, scanCountOnly)|
		flag(q.Follower, scanFollower)|flag(q.NotBefore != 0,
		scanNotBefore)|flag(q.Newest, scanNewest)|flag(q.After != 0, scanAfter)|flag(q.Estimate, scanEstimate))
	if q.NotBefore != 0 {
		b = appendTimestamp(b, q.NotBefore)
	}
	if q.After != 0 {
		b = appendTimestamp(b, q.After)
	}
	b = binary.AppendUvarint(b, uint64(max(q.Keys, 0)))
	b = binary.AppendUvarint(b, uint64(max(q.Bytes, 0)))
	return appendSpan(b, q.Span)
}

func flag(on bool, bit byte) byte {
	if on {
		return bit
	}
	return 0
}

func appendCommit(b []byte, q *kv.Commit, omit *omitted) []byte {
	transaction := !q.Age.IsZero() || len(q.Parts) > 0
	if transaction {
		b = append(append(b, partTransaction), q.Age[:]...)
	} else {
		b = append(b, partCommit)
	}
	b = append(b, q.ID[:]...)
	b = binary.AppendUvarint(b, uint64(q.Term))
	b = appendTimestamp(b, q.AsOf)
	b = appendTimestamp(b, q.Start)
	b = appendBody(b, q.Reads, q.Spans, q.Writes, omit)
	if !transaction {
		return b
	}
	b = binary.AppendUvarint(b, uint64(len(q.Parts)))
	for i := range q.Parts {
		p := &q.Parts[i]
		b = binary.AppendUvarint(b, uint64(p.Partition))
		b = binary.AppendUvarint(b, uint64(p.Generation))
		b = appendBody(b, p.Reads, p.Spans, p.Writes, omit)
	}
	return b
}

// appendBody appends a transaction's reads and writes in one partition.
func appendBody(b []byte, reads []kv.ReadMark, spans []kv.Span, writes []kv.Write, omit *omitted) []byte {
	b = binary.AppendUvarint(b, uint64(len(reads)))
	for i := range reads {
		b = appendReadMark(b, reads[i])
	}
	b = binary.AppendUvarint(b, uint64(len(spans)))
	for _, s := range spans {
		b = appendSpan(b, s)
	}
	b = binary.AppendUvarint(b, uint64(len(writes)))
	// Grow the buffer once. Growing it for each write would reallocate a large commit several
	// times.
	size := 0
	for i := range writes {
		size += len(writes[i].Key) + 2*binary.MaxVarintLen32
		if !omit.takes(writes[i].Value) {
			size += len(writes[i].Value)
		}
	}
	b = slices.Grow(b, size)
	for i := range writes {
		b = appendWrite(b, &writes[i], omit)
	}
	return b
}

// appendWrite appends a write. Its first byte holds the WriteKind and writeLife in the low 4 bits, and the
// ExpectKind in the high 4.
func appendWrite(b []byte, w *kv.Write, omit *omitted) []byte {
	b = append(b, byte(w.Kind)|flag(w.Life.Mode != kv.LifeDefault, writeLife)|byte(w.Expect.Kind)<<4)
	b = kv.AppendBytes(b, w.Key)
	switch w.Kind {
	case kv.WritePut:
		b = omit.appendValue(b, w.Value)
	case kv.WriteAdd:
		b = appendVarint(b, w.Delta)
	}
	b = appendOperands(b, &w.Expect)
	if w.Life.Mode != kv.LifeDefault {
		b = kv.AppendLifetime(append(b, byte(w.Life.Mode)), w.Life.Lifetime)
	}
	return b
}

func appendOutcome(b []byte, q *kv.OutcomeOf) []byte {
	if q.Ask == kv.AskFinal && q.At == 0 {
		b = append(b, partOutcome)
	} else {
		b = appendTimestamp(append(b, partAsk, byte(q.Ask)), q.At)
	}
	b = append(b, q.ID[:]...)
	b = binary.AppendUvarint(b, uint64(q.Term))
	b = appendTimestamp(b, q.AsOf)
	return kv.AppendBytes(b, q.Anchor)
}

// DecodeRequest decodes the body of a client's request frame into op, which must be zero. It
// rejects operations that are reserved for nodes: see DecodeCall.
func DecodeRequest(body []byte, op *Op) *kv.Error {
	r := newReader(body)
	op.Timeout = r.timeout()
	return op.decode(&r, lastSharedPart)
}

// decode decodes a request. parts selects the part numbers (operation codes) to accept:
// lastSharedPart for a client's request, which also admits the client-only ones, or lastNodePart
// for a node's.
func (op *Op) decode(r *reader, parts uint8) *kv.Error {
	op.Request.Partition = kv.PartitionID(r.Uvarint())
	op.Request.Generation = kv.Generation(r.Uvarint())
	part := r.Byte()
	op.Request.Trace = part&partTraced != 0
	part &^= partTraced
	var portions []kv.Portion
	if part == partAcross && parts == lastSharedPart {
		portions, part = decodePortions(r), r.Byte()
	}
	if part > parts && (parts != lastSharedPart || part < partRevisioned || part > lastClientOnlyPart) {
		return invalid("unsupported request part (operation code) %d: expected 1 to %d", part, parts)
	}
	switch part {
	case partRead, partReadStamped:
		op.read.Stamped = part == partReadStamped
		op.decodeRead(r)
	case partReadStale:
		flags := r.Byte()
		if flags&(readProtect|readExtend) == readExtend {
			r.fail()
		}
		op.read.Stamped = flags&readStamped != 0
		op.read.Follower = flags&readFollower != 0
		op.read.Newest = flags&(readNewest|readClaim) == readNewest
		op.read.Pending = flags&(readNewest|readClaim) == readNewest|readClaim
		op.read.NotBefore = r.timestamp()
		if flags&readClaim != 0 {
			op.read.Claim = r.age()
			if op.read.Claim.IsZero() {
				r.fail()
			}
		}
		if flags&readProtect != 0 {
			op.decodeProtection(r, flags&readExtend != 0)
		}
		if flags&readUnchanged != 0 {
			op.read.Unchanged = r.timestamp()
			if op.read.Unchanged == 0 {
				r.fail()
			}
		}
		if flags&readUntil != 0 {
			op.read.Until = r.timestamp()
			if op.read.Until == 0 {
				r.fail()
			}
		}
		op.decodeRead(r)
	case partScan:
		op.decodeScan(r)
	case partFeed:
		op.decodeFeed(r)
	case partCommit:
		op.decodeCommit(r)
	case partTransaction:
		op.decodeTransaction(r)
	case partOutcome:
		op.Request.Outcome = decodeOutcome(r)
	case partAsk:
		op.Request.Outcome = decodeAsk(r)
	case partPrepare, partLock:
		op.Request.Prepare = decodePrepare(r, part)
	case partStage:
		op.Request.Stage = decodeStage(r)
	case partRevisioned:
		op.Request.Revisioned = decodeRevisioned(r)
	case partResolve:
		op.Request.Resolve = &kv.Resolve{ID: r.id(), Commit: r.timestamp()}
	default:
		return invalid("the request has no operation: expected part (operation code) 1 to %d", parts)
	}
	op.setPortions(r, portions)
	if !r.Done() {
		return invalid("malformed request: its contents are invalid or do not match its length")
	}
	return nil
}

func (op *Op) decodeRead(r *reader) {
	op.read.Timestamp = r.timestamp()
	n := r.count()
	keys := op.key[:0]
	if n > 1 {
		keys = make([]kv.Key, 0, n)
	}
	for range n {
		keys = append(keys, r.Bytes())
	}
	op.read.Keys = keys
	op.read.ExpiryOptions = r.expiryOptions()
	op.Request.Read = &op.read
}

func (op *Op) decodeProtection(r *reader, extend bool) {
	p := &kv.Protection{For: time.Duration(r.varint()), Extend: extend}
	p.Reads, p.Spans, p.Writes = decodeBody(r, nil)
	op.read.Protect = p
	if op.read.Claim.IsZero() {
		r.fail()
	}
}

func (op *Op) decodeScan(r *reader) {
	q := &kv.Scan{Timestamp: r.timestamp()}
	flags := r.Byte()
	q.Reverse = flags&scanReverse != 0
	q.KeysOnly = flags&scanKeysOnly != 0
	q.CountOnly = flags&scanCountOnly != 0
	q.Estimate = flags&scanEstimate != 0
	q.Follower = flags&scanFollower != 0
	q.Newest = flags&scanNewest != 0
	if flags&scanNotBefore != 0 {
		q.NotBefore = r.timestamp()
	}
	if flags&scanAfter != 0 {
		q.After = r.timestamp()
	}
	q.Keys = int(min(r.Uvarint(), kv.ScanPageKeysMax))
	q.Bytes = int(min(r.Uvarint(), kv.ScanPageBytesMax))
	q.Span = r.span()
	q.ExpiryOptions = r.expiryOptions()
	op.Request.Scan = q
}

func (op *Op) decodeCommit(r *reader) {
	c := &op.commit
	c.ID = r.id()
	c.Term = kv.Term(r.Uvarint())
	c.AsOf = r.timestamp()
	c.Start = r.timestamp()
	c.Reads, c.Spans, c.Writes = decodeBody(r, op.write[:0])
	op.Request.Commit = c
}

func (op *Op) decodeTransaction(r *reader) {
	op.commit.Age = r.age()
	op.decodeCommit(r)
	n := r.count()
	if n == 0 {
		return
	}
	parts := make([]kv.Part, 0, n)
	for range n {
		p := kv.Part{Partition: kv.PartitionID(r.Uvarint()), Generation: kv.Generation(r.Uvarint())}
		p.Reads, p.Spans, p.Writes = decodeBody(r, nil)
		parts = append(parts, p)
	}
	op.commit.Parts = parts
}

// decodeBody decodes the output of appendBody. It stores the writes in prealloc if they fit.
func decodeBody(r *reader, prealloc []kv.Write) (reads []kv.ReadMark, spans []kv.Span, writes []kv.Write) {
	if n := r.count(); n > 0 {
		reads = make([]kv.ReadMark, 0, n)
		for range n {
			reads = append(reads, r.readMark())
		}
	}
	if n := r.count(); n > 0 {
		spans = make([]kv.Span, 0, n)
		for range n {
			spans = append(spans, r.span())
		}
	}
	n := r.count()
	writes = prealloc
	if n > cap(prealloc) {
		writes = make([]kv.Write, 0, n)
	}
	for range n {
		writes = append(writes, decodeWrite(r))
	}
	return reads, spans, writes
}

func decodeWrite(r *reader) (w kv.Write) {
	kinds := r.Byte()
	w.Kind = kv.WriteKind(kinds & 7)
	w.Key = r.Bytes()
	switch w.Kind {
	case kv.WritePut:
		w.Value = r.Bytes()
	case kv.WriteDelete:
	case kv.WriteAdd:
		w.Delta = r.varint()
	default:
		r.fail()
	}
	w.Expect = r.expect(kv.ExpectKind(kinds >> 4))
	if kinds&writeLife != 0 {
		w.Life = kv.LifeChange{Mode: kv.LifeMode(r.Byte()), Lifetime: kv.ReadLifetime(&r.Reader)}
		if w.Life.Mode == kv.LifeDefault || w.Life.Mode > kv.LifeAdopt {
			r.fail()
		}
	}
	return w
}
