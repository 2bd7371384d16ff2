// Package admin serves Kafka's admin requests: topics, configs, leader elections, reassignments,
// ACLs, credentials, quotas, log directories and the metadata quorum. It also auto-creates topics
// for Metadata requests.
//
// Package kafka lists the handlers in its API table. A request that changes the cluster also needs
// a row in AuditedAPIs. The admin requests for consumer groups and transactions are in packages
// groups and txn.
package admin
