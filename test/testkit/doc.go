// Package testkit is the shared test fixture: a fake clock with an in-memory network, waiting for a
// condition, reserved addresses, seeds, test tiers, and the life cycle of an in-process cluster.
//
// The package imports no product code, so the tests of every package can use it. Package
// testkit/nodes builds clusters of real nodes on top of it.
//
// Three environment variables change a run. "make test-long" sets all of them.
//
//	TEST_LONG=1       runs the tests that call SkipUnlessLong, and makes QuickOrLong return long
//	TEST_SEED=N       replaces the fixed seed of randomized tests
//	TEST_REAL_TIME=1  makes WithFakeClock use the real clock and TCP
package testkit
