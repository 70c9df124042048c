// Package console tests the console of real nodes in a real browser: a headless Chromium, driven over the pipe of its DevTools
// protocol.
//
// KVD_TEST_BROWSER names the browser, which must then exist. Otherwise one is looked for in PATH, and without one the tests are
// skipped. `go test -artifacts` keeps screenshots.
package console
