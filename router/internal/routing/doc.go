// Package routing runs a request on the leader of its Raft group. [Finder] chooses the next hop
// from local state, and [RunAtLeader] serves the request locally or forwards it, over at most
// [ForwardHopsMax] hops. The package opens no connections: it sends through [RemoteCaller].
package routing
