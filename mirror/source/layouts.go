package source

import "github.com/twmb/franz-go/pkg/kmsg"

var i8, i16, i32, i64, uuid = fixed(1), fixed(2), fixed(4), fixed(8), fixed(16)

// layouts holds the wire format of each response that can be large, in the order of the fields of
// kmsg's types. Clients never negotiate a version above versionMax.
var layouts = map[kmsg.Key]struct {
	versionMax int16
	body       field
}{
	kmsg.Produce: {13, object(array[kmsg.ProduceResponseTopic](between(0, 12, text), since(13, uuid),
		array[kmsg.ProduceResponseTopicPartition](i32, i16, i64, since(2, i64), since(5, i64),
			since(8, array[kmsg.ProduceResponseTopicPartitionErrorRecord](i32, text), text))),
		since(1, i32))},

	kmsg.Fetch: {18, object(since(1, i32), since(7, i16, i32),
		array[kmsg.FetchResponseTopic](between(0, 12, text), since(13, uuid),
			array[kmsg.FetchResponseTopicPartition](i32, i16, i64, since(4, i64), since(5, i64),
				since(4, array[kmsg.FetchResponseTopicPartitionAbortedTransaction](i64, i64)),
				since(11, i32), blob)))},

	kmsg.ListOffsets: {11, object(since(2, i32),
		array[kmsg.ListOffsetsResponseTopic](text,
			array[kmsg.ListOffsetsResponseTopicPartition](i32, i16,
				between(0, 0, integers(8)), since(1, i64, i64), since(4, i32))))},

	kmsg.Metadata: {13, object(since(3, i32),
		array[kmsg.MetadataResponseBroker](i32, text, i32, since(1, text)),
		since(2, text), since(1, i32),
		array[kmsg.MetadataResponseTopic](i16, text, since(10, uuid), since(1, i8),
			array[kmsg.MetadataResponseTopicPartition](i16, i32, i32, since(7, i32),
				integers(4), integers(4), since(5, integers(4))),
			since(8, i32)),
		between(8, 10, i32), since(13, i16))},

	kmsg.OffsetCommit: {9, object(since(3, i32),
		array[kmsg.OffsetCommitResponseTopic](text, array[kmsg.OffsetCommitResponseTopicPartition](i32, i16)))},

	kmsg.OffsetFetch: {9, object(since(3, i32),
		between(0, 7, array[kmsg.OffsetFetchResponseTopic](text,
			array[kmsg.OffsetFetchResponseTopicPartition](i32, i64, since(5, i32), text, i16))),
		between(2, 7, i16),
		since(8, array[kmsg.OffsetFetchResponseGroup](text,
			array[kmsg.OffsetFetchResponseGroupTopic](text,
				array[kmsg.OffsetFetchResponseGroupTopicPartition](i32, i64, i32, text, i16)),
			i16)))},

	kmsg.FindCoordinator: {6, object(since(1, i32),
		between(0, 3, i16, since(1, text), i32, text, i32),
		since(4, array[kmsg.FindCoordinatorResponseCoordinator](text, i32, text, i32, i16, text)))},

	kmsg.DescribeGroups: {6, object(since(1, i32),
		array[kmsg.DescribeGroupsResponseGroup](i16, since(6, text), text, text, text, text,
			array[kmsg.DescribeGroupsResponseGroupMember](text, since(4, text), text, text, blob, blob),
			since(3, i32)))},

	kmsg.ListGroups: {5, object(since(1, i32), i16,
		array[kmsg.ListGroupsResponseGroup](text, text, since(4, text), since(5, text)))},

	kmsg.DescribeShareGroupOffsets: {1, object(i32,
		array[kmsg.DescribeShareGroupOffsetsResponseGroup](text,
			array[kmsg.DescribeShareGroupOffsetsResponseGroupTopic](text, uuid,
				array[kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition](i32, i64, i32,
					since(1, i64), i16, text)),
			i16, text))},

	kmsg.DescribeACLs: {3, object(i32, i16, text,
		array[kmsg.DescribeACLsResponseResource](i8, text, since(1, i8),
			array[kmsg.DescribeACLsResponseResourceACL](text, text, i8, i8)))},

	kmsg.DescribeConfigs: {4, object(i32,
		array[kmsg.DescribeConfigsResponseResource](i16, text, i8, text,
			array[kmsg.DescribeConfigsResponseResourceConfig](text, text, i8, i8, i8,
				since(1, array[kmsg.DescribeConfigsResponseResourceConfigConfigSynonym](text, text, i8)),
				since(3, i8, text))))},

	kmsg.DescribeLogDirs: {5, object(i32, since(3, i16),
		array[kmsg.DescribeLogDirsResponseDir](i16, text,
			array[kmsg.DescribeLogDirsResponseDirTopic](text,
				array[kmsg.DescribeLogDirsResponseDirTopicPartition](i32, i64, i64, i8)),
			since(4, i64, i64), since(5, i8)))},

	kmsg.CreatePartitions: {3, object(i32, array[kmsg.CreatePartitionsResponseTopic](text, i16, text))},

	kmsg.IncrementalAlterConfigs: {1, object(i32,
		array[kmsg.IncrementalAlterConfigsResponseResource](i16, text, i8, text))},

	kmsg.DescribeUserSCRAMCredentials: {0, object(i32, i16, text,
		array[kmsg.DescribeUserSCRAMCredentialsResponseResult](text, i16, text,
			array[kmsg.DescribeUserSCRAMCredentialsResponseResultCredentialInfo](i8, i32)))},
}
