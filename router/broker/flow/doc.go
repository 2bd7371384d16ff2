// Package flow limits the work and the memory that clients can hold on a node. Each main type
// limits or delays one kind of work:
//
//	CallTracker            requests in progress, the concurrent read limit, and shutdown draining
//	Admission              appends in flight, per node and per partition
//	QuotaQueue             admitted appends of one stream that wait for their user's quota
//	diskBackpressureQueue  admitted appends that wait until the disk can write them soon
//	BufferLimiter          responses that clients have not read yet
//
// An append (a Proposal) moves through these stages without overtaking an earlier append to its
// partition:
//
//	Proposal.Admit --> QuotaQueue --> diskBackpressureQueue --> replica --> Proposal.Release
//
// An append counts against the limits until the replica is done with it, even if the client has
// received its response earlier. The memory that a stalled replica holds thus stays counted.
//
// When a BufferLimiter is full, requests wait for space, and the clients that have read nothing for
// the longest time are disconnected.
//
// The package knows nothing about record formats or client protocols.
package flow
