// Package queued is the simulator's workload for queues (share groups), with its checks.
//
// Producers write plain and transactional records. Workers fetch them with the product's package
// share, and accept, release, reject or renew them, or stall or crash. Half of the fetches use a
// session, and the others use receipts. Some workers are broken, prefetch or close, and all can have
// an outage. A stray consumer subscribes to another topic. An operator resets, retries, deletes and
// creates queues, and changes who may read the dead letters.
//
// The checks use only responses and the nodes' stores, so they continue after a disaster recovery.
// They see each response on its node, even if the network then loses it. The control flow of
// fetches and of the dead-letter writer is a model of router/broker/queues, which has goroutines.
package queued
