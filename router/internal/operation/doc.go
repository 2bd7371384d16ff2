// Package operation holds what every broker operation needs to run on this node: the shared
// components in [Deps], proposals through [Proposer], and other requests to a replica through
// [CallReplica]. Both report an unknown outcome if a failed request may have taken effect.
//
// Package routing decides on which node an operation runs.
package operation
