// Command survival checks that Kafka clients continue after operational events wherever they do on
// Apache Kafka. Run it with `make test-survival`. README.md has the method and the results.
//
// A trial is one event on a new three-node cluster of one system, with all clients running. A cell
// is one role of one client in a trial. This program makes all decisions. Each client library runs
// in a driver process, which only translates commands into library calls. The drivers are in
// test/tools/kafka/survival and test/tools/kafka/goclients/survival.
//
// # Driver protocol
//
// A driver's last argument lists the seed brokers. The driver reads commands from standard input,
// and exits when the input ends. NAME identifies a client object, and is also its topic,
// transactional ID and consumer group. Commands for different objects run concurrently.
//
//	NAME producer [MILLIS]   create an idempotent producer, or with a timeout a transactional one
//	NAME consumer [RACK]     create a group consumer of the topic "input", and keep polling
//	NAME share-consumer      create a share consumer of the topic "input", and keep polling
//	NAME send N...           send each value N to partition N % 3, and then wait for the results
//	NAME offset N            add offset N of partition 0 of "input" to the transaction
//	NAME begin|commit|abort
//
// The driver writes these lines to standard output, and the library's log to standard error. The
// name in the version line is a dash.
//
//	NAME ok                  the command succeeded
//	NAME error TEXT          the command failed
//	NAME retriable TEXT      the command failed, and the library requires that it is repeated
//	NAME record N            a producer received an acknowledgment, or a consumer a record
//	NAME warning TEXT        a consumer received an error
//	NAME version TEXT        the library's version
package main
