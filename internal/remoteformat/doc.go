// Package remoteformat defines the files of tiered storage that a restore reads without the cluster. Their
// names are relative to the cluster's prefix in the bucket:
//
//	topics.json                                                   the Catalog
//	TOPIC/PARTITION/START-END-RECOVERY-RANDOM                     an object with records (section.go)
//	TOPIC/PARTITION/index/of-START-END-LOGSTART-RECOVERY-LAST     an Index of the committed objects
//
// The cluster itself never reads the catalog or an index. Its own list of objects is Raft state.
package remoteformat
