// Package console tests the web console of real nodes in headless Chromium, which it controls
// through the DevTools protocol over a pipe.
//
// If KVD_TEST_BROWSER is set, it must name an existing browser. Otherwise the tests search PATH,
// and are skipped if they find no browser. `go test -artifacts` keeps screenshots.
package console
