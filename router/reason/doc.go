// Package reason names the reasons for which a node refuses what a client asks, whatever that client speaks: each listener
// turns them into codes of its protocol. docs/errors.md says what each means, and what a client should do.
//
// [Error] carries a reason from the broker core to the protocol adapters.
package reason
