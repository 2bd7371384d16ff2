// Package remoteformat defines the files of tiered storage that a restore reads without the cluster. Their
// names are relative to the cluster's prefix in the bucket:
//
//	topics.json                                                   the Catalog
//	consumers.json                                                the Consumers
//	TOPIC/PARTITION/START-END-RECOVERY-RANDOM                     an object with records (section.go)
//	TOPIC/PARTITION/index/of-START-END-LOGSTART-RECOVERY-LAST     an Index of the committed objects
//
// A Reader finds a partition's objects, and a Cursor checks their content. A restore and mrctl remote
// verify both use them. The cluster serves no records by these files: its list of objects is Raft state.
package remoteformat
