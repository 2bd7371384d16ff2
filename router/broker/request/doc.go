// Package request holds what every broker operation needs to serve a request.
//
// [RouteFinder] chooses the next hop toward a Raft group's leader from local state. [RunAtLeader]
// serves the request locally or forwards it, over at most [ForwardHopsMax] hops. The package opens no
// connections: it sends through [RemoteCaller].
//
// On the leader, an operation uses the shared components in [Deps]. It proposes through [Proposer], and
// sends other requests to a replica through [CallReplica]. Both report an unknown outcome if a failed
// request may have taken effect.
//
// [ClientError] converts the errors of replicas, the store and the state machines to the reason.Error
// that a client receives. The protocol adapters map each reason to their own error codes.
package request
