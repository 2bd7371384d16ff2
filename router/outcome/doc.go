// Package outcome decides whether a request that failed after it was dispatched to a replica may
// have taken effect (invariant 56).
//
// A wait for a replica ends with [OfReply] or [OfDrainEnd]. Both return an [UnknownError] unless
// this package lists the request and the error as having no effect. A new kind of request or error
// therefore has an unknown outcome until it is listed here.
//
// The package does not wait, and does not choose protocol error codes. The broker and the simulator
// both call it.
package outcome
