// Package dns tests real nodes and clients that know each other by host names, while the name server
// is slow or down, and while names have dead or changing addresses.
//
// The tests run in their own network and mount namespaces, where they replace /etc/resolv.conf. They
// need root on Linux, and are skipped otherwise.
package dns
