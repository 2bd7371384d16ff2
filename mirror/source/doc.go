// Package source is the client of the Kafka cluster that a mirror copies from.
//
// [Load] reads a client properties file, and [Config.Open] returns a Kafka client that does not
// trust the brokers. [Cluster] uses that client to read topics, offsets, settings, groups and
// records, and to produce for `mrctl mirror back`. [Fetcher] fetches continuously for many
// partitions, with one goroutine and one fetch session per broker.
//
// A login with OAuth or AWS IAM also contacts a token endpoint or an AWS credential service. Load
// sends no request: the first connection does.
//
// The package sends no request to the cluster that holds the copy, and chooses no remedy for an
// error.
//
// # Memory bound
//
// kgo allocates the size that a frame declares, and kmsg the length that an array declares. Each
// connection therefore buffers a response and computes its decoded size before kgo receives it.
// A response costs its frame twice (once after it is delivered), plus its decoded size:
//
//	API                       Frame       Decoded     Peak per request
//	Fetch                     68 MiB      8 MiB       144 MiB
//	Metadata                  16 MiB      32 MiB      64 MiB
//	other APIs with a layout  32 MiB / n  64 MiB / n  128 MiB for all brokers together
//	APIs without a layout     4 KiB       1 MiB       1 MiB per broker that receives it
//
// Here n is the length of the longest broker list so far, at least 2 and at most 256. The limits
// are divided because kgo sends such a request to many brokers and keeps all their responses.
//
// The bound applies to one attempt of one request. The caller limits concurrent requests, retries
// and decompression. The figures exclude allocator rounding and the state of open connections.
//
// They also exclude kgo's metadata cache, which copies every topic that Client.Request receives in
// a Metadata response and has no size limit. Broker.Request bypasses the cache, so use it for all
// requests that name topics.
//
// Producing with acks=0 and the unframed SASL exchange of Kafka before 1.0 are not supported.
package source
