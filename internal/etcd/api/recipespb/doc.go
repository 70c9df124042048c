// Package recipespb defines etcd's Lock and Election services, which etcd's public API module does
// not include. It is generated from recipes.proto; package proto explains how.
package recipespb
