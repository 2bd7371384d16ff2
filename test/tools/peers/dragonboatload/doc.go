// Command dragonboatload runs mrbench's workload against dragonboat. Dragonboat is a library
// without a client protocol, so this one process contains everything: three NodeHosts connected
// over loopback, one Raft group per partition, and the clients, which propose to the leader's
// NodeHost. Records cross no client connection and the state machine does nothing, both of which
// favor dragonboat.
package main
