// Package flow limits the work and the memory that clients can hold on a node.
//
//	Calls        requests in progress, the limit on concurrent reads, and draining at shutdown
//	Admission    appends in flight, per node and per partition
//	LateAppends  admitted appends of one stream that wait for their user's quota
//	diskQueue    admitted appends that wait until the disk can write them soon
//	Outflow      responses that clients have not read yet
//
// An append moves through these stages without overtaking an earlier append to its partition:
//
//	Proposal.Admit --> LateAppends --> diskQueue --> replica --> Proposal.Release
//
// Capacity is released when the replica is done with a proposal, not when the client receives its
// response, so the bytes that a stalled replica holds stay counted.
//
// When an Outflow is full, calls wait, and the clients that have read nothing for the longest time
// are disconnected.
//
// The package knows nothing about record formats or client protocols.
package flow
