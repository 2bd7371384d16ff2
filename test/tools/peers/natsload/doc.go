// Command natsload runs mrbench's workload against NATS JetStream, with one replicated file stream
// per partition. Each client has its own connection and publishes asynchronously, which is how the
// client library keeps many messages in flight. Each message holds one record.
//
// It starts no servers; test/peers does.
package main
