package admin

// excuses holds the Kafka requests and RPCs that have no case, each with the reason. A request
// belongs here only if its cost depends on no size, or if another benchmark times it.
var excuses = []struct {
	reason   string
	requests []string
}{
	{"It has no size: it returns a fixed table, or the nodes of the cluster.", []string{
		"ApiVersions", "DescribeCluster", "DescribeQuorum", "rpc.DescribeClusterDefaults", "rpc.DescribeRegistry",
	}},
	{"It has no size: the node rejects it.", []string{
		"CreateDelegationToken", "RenewDelegationToken", "ExpireDelegationToken", "DescribeDelegationToken",
	}},
	{"It has no size: it changes one switch or counter of the cluster.", []string{
		"rpc.SetAuthorization", "rpc.SetRebalancing", "rpc.SetSealing", "rpc.FinalizeUpgrade", "rpc.InitProducer",
	}},
	{"It has no size: it adds or removes the record of one node.", []string{
		"rpc.RegisterNode", "rpc.JoinNode", "rpc.RemoveNode",
	}},
	{"It has no size: it changes one value of one partition, transaction or user.", []string{
		"AddOffsetsToTxn", "rpc.ClearQueueLosses", "rpc.AdvanceLogStart", "rpc.RecordMirrorFault", "rpc.SignOut",
	}},
	{"It has no size: one call handles one object, or a limited number of objects, packs or spans.", []string{
		"rpc.VerifyRemoteObjects", "rpc.FindRemoteObject", "rpc.ClaimRemoteStorage", "rpc.FindCorruptPack",
		"rpc.DropCorruptPack", "rpc.GetTrace", "rpc.RecordTopicUse",
	}},
	{"It has no size: it tests the link to one node.", []string{"rpc.Probe"}},
	{"The benchmark tenants times logins.", []string{"SASLHandshake", "SASLAuthenticate"}},
	{"The benchmark grpc times appends and reads.", []string{"rpc.Append", "rpc.Read"}},
	{"The benchmarks grpc and cost time replication, which carries the same Raft messages.", []string{
		"rpc.Exchange", "rpc.Relay", "rpc.AppendEntries", "rpc.RequestVote",
	}},
	{"The benchmark tiering times the move of a replica.", []string{"rpc.InstallSnapshot"}},
}
