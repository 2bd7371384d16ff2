// Package console tests the web console with a real browser against a real cluster. It covers a
// healthy cluster, a killed node, the loss of a quorum, 10,000 topics, and HTML in every
// user-supplied name and record. Every console action is tried as a denied user and as an allowed
// user, with authorization both enabled and disabled.
//
// The package has only tests, which `make test-console` runs. `make test-sign-on` runs those that need an
// identity provider. If CONSOLE_TEST_PICTURES names a directory, screenshots are saved there.
package console
