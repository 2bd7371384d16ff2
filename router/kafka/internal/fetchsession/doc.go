// Package fetchsession implements Kafka's fetch sessions (KIP-227). A session remembers the
// partitions of a consumer, so that later requests and responses list only the partitions that have
// changed.
//
// A [Session] also tracks which of its partitions are pending, which means that the next read must
// look at them. A partition becomes pending when a request updates it, when its replica changes, or
// when the last response left it with records or an error. The other partitions are idle and cost
// no work. A request without a session uses a temporary Session in the same way.
//
// A request calls [Cache.Acquire], reads the partitions from [Session.TakePartitionsToRead]
// whenever [Session.Changed] fires, calls [Session.RecordReadResult] for each partition that it has
// read, and then calls [Cache.Release]. Only one request uses a session at a time.
//
// The package does not read records, check ACLs or encode messages, and starts no goroutine.
package fetchsession
