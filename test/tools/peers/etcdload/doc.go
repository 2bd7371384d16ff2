// Command etcdload runs mrbench's workload against etcd. Each record is a Put of a unique key. etcd
// has one Raft group, so partitions are key prefixes. Each client has its own connections and one
// goroutine per record in flight.
//
// It starts no servers; test/peers does.
package main
