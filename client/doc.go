// Package client is the Go client for multiraftd. It produces records to topics, consumes them by
// offset or in a consumer group, and administers the cluster.
//
//	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
//	defer cancel()
//	c, err := client.Open(client.Config{Addrs: []string{"127.0.0.1:7071", "127.0.0.1:7072"}})
//	p, err := c.NewProducer(ctx, "orders", client.ProducerConfig{})
//	ticket, err := p.Append(ctx, client.AnyPartition, client.Record{Key: key, Value: value})
//	offset, err := ticket.Wait(ctx)
//
// The main types are:
//
//   - [Client] holds the connections to one cluster and has the administrative methods.
//   - [Producer] batches records and appends them to one topic.
//   - [Reader] reads one partition in offset order.
//   - [Consumer] reads topics as a member of a consumer group.
//   - [Transactor] appends records and commits offsets in transactions.
//
// The client keeps no state on disk. Connections are plaintext unless Config.TLS or
// Config.DialOptions enable TLS. Package clienttest provides an in-memory cluster for tests.
//
// # Delivery guarantees
//
// An acknowledged record has been fsynced on a majority of its partition's replicas. A Producer is
// idempotent: it stores each record exactly once and in order within its partition, across leader
// changes and node restarts. Every batch carries a producer ID and a sequence number, so the
// partition recognizes a retry and does not store it again.
//
// If a Producer has to give up before it learns whether a batch was stored, the error matches
// [OutcomeUnknown]. Any other error for a batch means that the batch was not stored.
//
// # Consumer groups
//
// The cluster assigns partitions to the members of a consumer group and stores the consumer group's
// committed offsets. A Consumer delivers each record at least once.
//
//	records, err := c.NewConsumer(ctx, "billing", []string{"orders"}, client.ConsumerConfig{})
//	for record, err := range records.All(ctx) { ... }
//	err = records.Close()
//
// # Queues
//
// A queue delivers each record to one of many workers, and retries failed records individually.
// [Client.Work] runs a worker, and [Client.Queues] has the other calls.
//
//	err := c.Work(ctx, "mailer", func(ctx context.Context, job client.Job) error { ... })
//
// # Reading from the nearest replica
//
// Readers and Consumers normally read from the partition leader. If the Client comes from
// [OpenInRack], they prefer a replica in the given rack, which avoids traffic between zones.
//
// # Timeouts and retries
//
// A call retries until its context ends, even if every node is down, so a service can survive an
// outage of the whole cluster. To limit the wait, give the context a deadline or set
// Config.UnreachableTimeout, which fails a call with [ErrUnreachable] when no node has been
// reachable for that long. While it retries, the client logs the addresses that it tried and their
// errors to Config.Logger.
//
// A context limits only the call that it is passed to. It does not limit the lifetime of the
// Producer, Reader or Consumer that the call returns.
//
// # Errors
//
// An error from a node is an [*Error] with a [Reason]. Test for a reason with errors.Is, as in
// errors.Is(err, client.NotLeader).
//
// If a call that changes the cluster fails after any of its attempts may have taken effect, the
// error matches [OutcomeUnknown]. Test for that first, because the error can also match
// [ErrUnreachable], [ErrClosed] or the context's error.
//
// # Compression
//
// A Producer compresses batches with the codec in ProducerConfig.Compression. Nodes store and serve
// the batches in compressed form. Readers decompress automatically, one batch at a time. A batch
// decompresses to at most 8 MiB, and a process decompresses at most GOMAXPROCS batches
// concurrently.
//
// A cluster accepts compressed batches only after all nodes support them and the upgrade has been
// finalized. Until then a Producer sends uncompressed batches, so that a program that restarts
// during a rolling upgrade keeps working. An active Producer starts to compress within a minute of
// finalization. [Producer.Compresses] reports whether compression is in use.
//
// # Cluster identity
//
// Topic IDs and node IDs are unique only within one cluster. A Client therefore binds to the
// cluster that serves its first successful call, and sends that cluster's ID with every later
// request. Nodes of any other cluster reject those requests with [WrongCluster].
//
// The Client skips an address that another cluster has taken over, as long as a node of its own
// cluster responds at some other address. If no such node responds, Producers, Readers and all
// calls fail with WrongCluster. Open a new Client to use the other cluster.
//
// # Supported releases
//
// The nodes must run release 0.6.0 or later. An earlier node would ignore the request fields that it
// does not know, so the Client checks the first node that it sends a change to, and fails with
// [UpgradeIncomplete] if that is older.
package client
