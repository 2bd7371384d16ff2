// Package page tests the web console with a real browser against a real cluster: healthy, with a
// node killed, without a quorum, with 10,000 topics, and with HTML in every user-supplied name and
// record. Every action runs once denied and once allowed, with and without authorization.
//
// The package has only tests, which `make test-page` runs. If PAGE_TEST_PICTURES names a directory,
// screenshots are saved there.
package page
