// Package tenants measures a steady producer beside a careless tenant, on multiraftd and on Apache Kafka.
//
// The careless tenant runs one kind of request in a tight loop on many connections, first without quotas
// and then with them. Each run has its own user, so it starts with a full burst, and "mrctl top" cannot
// name it for an earlier run.
package tenants
