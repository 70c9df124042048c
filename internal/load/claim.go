package load

import (
	"bytes"
	"context"
	"strconv"

	"github.com/kvd-db/kvd/internal/load/ycsb"
	"github.com/kvd-db/kvd/kv"
)

// Claim prepares a store that may hold other data for Run with the same options. It fails with
// kv.Exists, and changes nothing, if the run could overwrite a value that no run has written. Keys
// that somebody else writes after Claim are not protected.
func Claim(ctx context.Context, t Target, options Options) error {
	o := options.WithDefaults()
	if err := o.Validate(); err != nil {
		return err
	}
	switch o.Workload {
	case workloadLists: // its keys contain the random ID of the run
		return nil
	case workloadBank:
		return claimAccounts(ctx, t, o)
	case workloadOrders:
		return claimOrders(ctx, t)
	case workloadTx:
		mix := ycsb.Mix{Order: ycsb.Ordered}
		mix.Shares[ycsb.Update] = 1 - o.Tx.Reads
		return claimRecords(ctx, t, o, mix)
	}
	mix, err := o.RecordMix()
	if err != nil {
		return err
	}
	return claimRecords(ctx, t, o, mix)
}

func errForeign(key []byte, why string) error {
	const remedy = "run it in a dedicated keyspace (kvcli keyspace create bench, then --keyspace bench), or delete that data"
	return kv.Errorf(kv.Exists, "the workload would use the existing key %q, %s: %s", key, why, remedy)
}

// The scan of claimRecords sizes each page by the values of the page before.
const (
	claimPageBytes = 16 << 20
	claimPageMax   = 4096
)

// claimRecords checks the keys that a mix may write. Every record carries a checksum and the hash
// of its key, so it cannot be mistaken for other data.
func claimRecords(ctx context.Context, t Target, o Options, mix ycsb.Mix) error {
	s := mix.Shares
	if o.SkipLoad && s[ycsb.Update]+s[ycsb.Insert]+s[ycsb.ReadModifyWrite] == 0 {
		return nil
	}
	start, end := recordsStart, recordsEnd
	if mix.Order == ycsb.Ordered && s[ycsb.Insert]+s[ycsb.Scan] == 0 {
		end = ycsb.AppendKey(nil, uint64(o.Keys), ycsb.Ordered)
	}
	// The first page fits even if all its values have the largest size.
	for limit := claimPageBytes / kv.ValueBytesMax; ; {
		var page []Record
		err := retry(ctx, o, func(ctx context.Context) (err error) {
			page, err = t.Scan(ctx, start, end, limit)
			return err
		})
		if err != nil {
			return err
		}
		largest := 1
		for _, r := range page {
			// A scan would also report a foreign key between the records as a wrong value.
			if _, err := CheckValue(r.Key, r.Value); err != nil && (isRecordKey(r.Key) || s[ycsb.Scan] > 0) {
				return errForeign(r.Key, "whose value was not written by a benchmark")
			}
			largest = max(largest, len(r.Key)+len(r.Value))
		}
		if len(page) < limit {
			return nil
		}
		start = append(bytes.Clone(page[len(page)-1].Key), 0)
		limit = min(max(claimPageBytes/largest, 1), claimPageMax, 8*limit)
	}
}

// isRecordKey reports whether a key with the records' prefix has the form of theirs. An ordered key
// has 12 digits. The hash in a hashed key has fewer than 10 with a probability of 1e-10.
func isRecordKey(key []byte) bool {
	digits := key[len(ycsb.KeyPrefix):]
	_, err := strconv.ParseUint(string(digits), 10, 64)
	return err == nil && len(digits) >= 10
}

// claimAccounts resets the accounts of earlier runs and creates the missing ones. A balance is a
// plain number, so a bank is recognized by its sum. One transaction writes all accounts, which
// keeps that sum right if the load is interrupted or the number of accounts changes.
func claimAccounts(ctx context.Context, t Target, o Options) error {
	if o.SkipLoad { // bank.begin checks the sum before the first transfer
		return nil
	}
	x, err := transactorOf(t)
	if err != nil {
		return err
	}
	keys, initial := accountKeys(AccountsMax), strconv.AppendInt(nil, balanceAtFirst, 10)
	claim := func(ctx context.Context, tx Tx) error {
		n := o.Bank.Accounts
		found, err := tx.GetMany(ctx, keys[:n]...)
		if err != nil {
			return err
		}
		size, foreign := bankAmong(found, n)
		if foreign >= 0 && found[n-1].Version != 0 { // an earlier run may have had more accounts
			if found, err = tx.GetMany(ctx, keys...); err != nil {
				return err
			}
			size, foreign = bankAmong(found, n)
		}
		if foreign >= 0 {
			return errForeign(keys[foreign], "and the balances from that key on do not add up to a benchmark's total")
		}
		for _, key := range keys[:max(n, size)] {
			tx.Put(key, initial)
		}
		return nil
	}
	return retry(ctx, o, func(ctx context.Context) error {
		_, err := x.Update(ctx, claim)
		return err
	})
}

// bankAmong looks for the smallest bank that contains all existing accounts among the first n. A
// bank is two or more accounts from number 0 on whose mean is the initial balance. It returns the
// size of that bank and -1, or else the first account that belongs to no bank.
func bankAmong(found []Record, n int) (size, foreign int) {
	for n > 0 && found[n-1].Version == 0 {
		n--
	}
	sum := uint64(0)
	for i := 0; i < len(found) && size < n; i++ {
		balance, err := strconv.ParseUint(string(found[i].Value), 10, 32)
		if err != nil {
			break
		}
		sum += balance
		if i > 0 && sum == uint64(i+1)*balanceAtFirst {
			size = i + 1
		}
	}
	for i := size; i < n; i++ {
		if found[i].Version != 0 {
			return 0, i
		}
	}
	return size, -1
}
