// Package orders is an order-entry workload modeled on TPC-C. It has that benchmark's five
// transactions, their mix, remote warehouses, rollbacks, lookups by last name and consistency
// conditions. Its results are not audited, and are not comparable with TPC-C results.
//
//	Size.Rows ───────────────► Store.Load
//	Terminal.Next ─► Ledger ─► Store.Execute     KV, or PostgreSQL in bench/etcd/compare
//	          Ledger.Check ◄── Store.Dump
//
// It differs from TPC-C in these ways:
//   - There are no keying or think times, so even one warehouse can saturate a store.
//   - The numbers of items and customers can be scaled down, which causes more conflicts.
//   - A delivery runs at once, and is not queued.
//   - Names are numbers, and the descriptive columns of a row are one random text.
//   - A transaction reads the rows that a terminal would display, but returns only one number.
package orders
