package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"
)

// toolChecks runs each mode of the tools that docs/coming-from-kafka.md calls working. A check's name
// lists its tools. make test-mirrormaker runs connect-mirror-maker.
func toolChecks() clientCheckSuite {
	return clientCheckSuite{
		{name: "kafka-topics", run: checkTopicsTool},
		{name: "kafka-console-producer,kafka-console-consumer", run: checkConsoleToolModes},
		{name: "kafka-consumer-groups", run: checkConsumerGroupsTool},
		{name: "kafka-consumer-groups,resets", run: checkOffsetResets},
		{name: "kafka-get-offsets,kafka-delete-records,kafka-log-dirs", run: checkOffsetTools},
		{name: "kafka-configs", run: checkConfigsTool},
		{name: "kafka-acls", run: checkACLsTool},
		{name: "kafka-reassign-partitions,kafka-leader-election", run: checkPlacementTools},
		{name: "kafka-broker-api-versions,kafka-cluster,kafka-metadata-quorum,kafka-features", run: checkClusterTools},
		{name: "kafka-producer-perf-test,kafka-consumer-perf-test", run: checkPerformanceTools},
		{name: "kafka-transactions", run: checkTransactionsTool},
		{name: "kafka-share-groups,kafka-console-share-consumer", run: checkShareTools},
	}
}

const (
	noOutput      = `^\s*$`
	configUpdated = `Completed updating`
)

// createFilledTopic creates a topic with one partition and ten records.
func (r *fixture) createFilledTopic(ctx context.Context, topic string) error {
	if err := r.createTopic(ctx, topic); err != nil {
		return err
	}
	_, err := r.runProgram(ctx, distinctLines(10), "kcat", "-b", seedBrokers(), "-t", topic, "-P")
	return err
}

// writeToolInput writes a file to the directory in which the tools run.
func (r *fixture) writeToolInput(name, text string) error {
	return os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o644)
}

func checkTopicsTool(ctx context.Context, r *fixture) error {
	const topic = "TopicCommand --topic orders "
	return r.runToolSteps(ctx, []toolStep{
		{topic + "--create --partitions 2 --replication-factor 3 --config retention.ms=60000", `Created topic orders`},
		{topic + "--create --if-not-exists", noOutput},
		{"TopicCommand --topic placed --create --replica-assignment 2:3,3:1", `Created topic placed`},
		{"TopicCommand --topic placed --describe", `(?s)Replicas: 2,3\s.*Replicas: 3,1\s`},
		{"TopicCommand --list --exclude-internal", `(?m)^orders\nplaced$`},
		{topic + "--alter --partitions 3", noOutput},
		{topic + "--describe", `PartitionCount: 3\s+ReplicationFactor: 3`},
		{"TopicCommand --describe --topics-with-overrides", `Topic: orders\s.*retention\.ms=60000`},
		{"TopicCommand --describe --under-replicated-partitions", noOutput},
		{"TopicCommand --describe --unavailable-partitions", noOutput},
		{"TopicCommand --describe --under-min-isr-partitions", noOutput},
		{"TopicCommand --describe --at-min-isr-partitions", `^(\s*Topic: placed\s.*\n){2}$`},
		{"TopicCommand --topic orders|placed --delete", noOutput},
		{"TopicCommand --topic orders|placed --list", noOutput},
	})
}

func checkConsoleToolModes(ctx context.Context, r *fixture) error {
	if err := r.createTopic(ctx, "lines"); err != nil {
		return err
	}

	_, err := r.runJavaTool(ctx, "h:1\tk\tv\n", "ConsoleProducer", "--topic", "lines", "--sync",
		"--compression-codec", "zstd", "--reader-property", "parse.key=true", "--reader-property", "parse.headers=true")
	if err != nil {
		return err
	}

	const consumer = "consumer.ConsoleConsumer --max-messages 1 "
	return r.runToolSteps(ctx, []toolStep{
		{consumer + "--topic lines --partition 0 --offset 0 --formatter-property print.key=true " +
			"--formatter-property print.headers=true", `^h:1\tk\tv\n$`},
		{consumer + "--include li.es --from-beginning --isolation-level read_committed", `^v\n$`},
	})
}

// createStoppedGroup creates a topic with ten records, and a group of the same name that has read four.
func (r *fixture) createStoppedGroup(ctx context.Context, name string) error {
	if err := r.createFilledTopic(ctx, name); err != nil {
		return err
	}
	_, err := r.runJavaTool(ctx, "", "consumer.ConsoleConsumer", "--topic", name, "--group", name, "--from-beginning",
		"--max-messages", "4")
	return err
}

func checkConsumerGroupsTool(ctx context.Context, r *fixture) error {
	const (
		tool  = "consumer.group.ConsumerGroupCommand "
		group = tool + "--group billing "
	)
	if err := r.createStoppedGroup(ctx, "billing"); err != nil {
		return err
	}

	_, err := r.startConsumerProcess(ctx, "active", "java",
		kafkaToolArgs(r, "consumer.ConsoleConsumer", "--topic", "billing", "--group", "active")...)
	if err != nil {
		return err
	}
	if err := r.waitPartitionsAssigned(ctx, "active", 1); err != nil {
		return err
	}

	return r.runToolSteps(ctx, []toolStep{
		{tool + "--list", `(?m)^billing$`},
		{tool + "--list --state empty --type classic", `billing\s+Classic\s+Empty`},
		{group + "--describe --offsets --verbose", `billing\s+billing\s+0\s+\S+\s+4\s+10\s+6\s`},
		{tool + "--describe --all-groups --state", `(?s)active\s.*Stable\s+1\s.*billing\s.*Empty\s+0`},
		{tool + "--describe --group active --members --verbose", `console-consumer\s+1\s.*billing:0`},
		{tool + "--validate-regex bill.*", `is valid`},
		{group + "--delete-offsets --topic billing", `billing\s+0\s+Successful`},
		{group + "--reset-offsets --topic billing --to-latest --execute", `billing\s+billing\s+0\s+10\s`},
		{group + "--delete", `was successful`},
	})
}

func checkOffsetResets(ctx context.Context, r *fixture) error {
	const (
		group = "consumer.group.ConsumerGroupCommand --group resets --reset-offsets "
		reset = group + "--topic resets --execute "
	)
	if err := errors.Join(r.createStoppedGroup(ctx, "resets"), r.writeToolInput("plan.csv",
		"resets,0,8\n")); err != nil {
		return err
	}

	offset := func(n int) string { return fmt.Sprintf(`resets\s+resets\s+0\s+%d\s`, n) }
	return r.runToolSteps(ctx, []toolStep{
		{group + "--all-topics --to-latest --dry-run --export", `resets"?,0,10`},
		{reset + "--to-current", offset(4)},
		{reset + "--shift-by -1", offset(3)},
		{reset + "--to-earliest", offset(0)},
		{reset + "--to-offset 7", offset(7)},
		{reset + "--by-duration PT1H", offset(0)},
		{reset + "--to-datetime 2999-01-01T00:00:00.000", offset(10)},
		{group + "--from-file plan.csv --execute", offset(8)},
		{reset + "--to-current", offset(8)},
	})
}

func checkOffsetTools(ctx context.Context, r *fixture) error {
	const offsets = "GetOffsetShell --topic trimmed --time "
	err := errors.Join(r.createFilledTopic(ctx, "trimmed"),
		r.writeToolInput("trim.json", `{"version":1,"partitions":[{"topic":"trimmed","partition":0,"offset":3}]}`))
	if err != nil {
		return err
	}

	return r.runToolSteps(ctx, []toolStep{
		{offsets + "max-timestamp", `^trimmed:0:\d\n$`},
		{"DeleteRecordsCommand --offset-json-file trim.json", `trimmed-0\s+low_watermark: 3`},
		{offsets + "earliest", `^trimmed:0:3\n$`},
		{offsets + "earliest-local", `^trimmed:0:3\n$`},
		{offsets + "latest-tiered", noOutput},
		{offsets + "earliest-pending-upload", noOutput},
		{offsets + "1000", `^trimmed:0:3\n$`},
		{"GetOffsetShell --topic-partitions trimmed:0 --time latest", `^trimmed:0:10\n$`},
		{"LogDirsCommand --describe", `(?s)("broker":\d.*"trimmed-0".*){3}`},
		{"LogDirsCommand --describe --broker-list 2 --topic-list trimmed", `"broker":2,.*"trimmed-0","size":[1-9]`},
	})
}

func checkConfigsTool(ctx context.Context, r *fixture) error {
	const (
		topic    = "ConfigCommand --topic configured "
		user     = "ConfigCommand --user ada "
		client   = "ConfigCommand --client reports "
		defaults = "ConfigCommand --broker-defaults "
	)
	if err := errors.Join(r.createTopic(ctx, "configured"), r.writeToolInput("t.properties",
		"flush.ms=7\n")); err != nil {
		return err
	}

	return r.runToolSteps(ctx, []toolStep{
		{topic + "--alter --add-config retention.ms=60000", configUpdated},
		{topic + "--alter --add-config-file t.properties --delete-config retention.ms", configUpdated},
		{topic + "--describe", `are:\n\s+flush\.ms=7 .*\n$`},
		{topic + "--describe --all", `cleanup\.policy=delete`},
		{user + "--alter --add-config SCRAM-SHA-512=[password=correct-horse]", configUpdated},
		{user + "--alter --add-config producer_byte_rate=1048576", configUpdated},
		{user + "--describe", `(?s)producer_byte_rate=1048576.*SCRAM-SHA-512=iterations=`},
		{user + "--alter --delete-config SCRAM-SHA-512", configUpdated},
		{client + "--alter --add-config consumer_byte_rate=1048576", configUpdated},
		{"ConfigCommand --entity-type clients --describe", `client-id 'reports' are consumer_byte_rate=1048576`},
		{defaults + "--alter --add-config num.partitions=4", configUpdated},
		{defaults + "--describe", `num\.partitions=4`},
		{defaults + "--alter --delete-config num.partitions", configUpdated},
	})
}

func checkACLsTool(ctx context.Context, r *fixture) error {
	const add = "AclCommand --add --allow-principal User:ada "
	return r.runToolSteps(ctx, []toolStep{
		{add + "--producer --topic in --transactional-id app --idempotent", `operation=WRITE`},
		{add + "--consumer --topic in. --group app --resource-pattern-type prefixed", `operation=READ`},
		{"AclCommand --add --deny-principal User:eve --deny-host 10.0.0.1 --operation alter --cluster", `DENY`},
		{"AclCommand --list --principal User:eve", `principal=User:eve, host=10\.0\.0\.1, operation=ALTER`},
		{"AclCommand --list --topic in.eu --resource-pattern-type match", `name=in\., patternType=PREFIXED`},
		{"AclCommand --remove --force --topic in", noOutput},
		{"AclCommand --list --topic in", noOutput},
	})
}

func checkPlacementTools(ctx context.Context, r *fixture) error {
	const (
		tool     = "reassign.ReassignPartitionsCommand "
		plan     = tool + "--reassignment-json-file plan.json "
		election = "LeaderElectionCommand --election-type preferred "
		elected  = `Valid replica already elected|Successfully completed leader election`
	)
	err := errors.Join(r.createFilledTopic(ctx, "moved"),
		r.writeToolInput("topics.json", `{"version":1,"topics":[{"topic":"moved"}]}`),
		r.writeToolInput("plan.json", `{"version":1,"partitions":[{"topic":"moved","partition":0,"replicas":[3,2]}]}`),
		r.writeToolInput("election.json", `{"partitions":[{"topic":"moved","partition":0}]}`))
	if err != nil {
		return err
	}

	err = r.runToolSteps(ctx, []toolStep{
		{tool + "--generate --topics-to-move-json-file topics.json --broker-list 1,2,3", `Proposed partition`},
		{plan + "--execute", `Successfully started partition reassignment for moved-0`},
	})
	if err != nil {
		return err
	}

	var listErr error
	if err := waitUntil(ctx, func() bool {
		listErr = r.runToolSteps(ctx, []toolStep{{tool + "--list", `No partition reassignments found`}})
		return listErr == nil
	}); err != nil {
		return errors.Join(err, listErr)
	}

	return r.runToolSteps(ctx, []toolStep{
		{plan + "--verify", `Reassignment of partition moved-0 is completed`},
		{plan + "--cancel", `None of the specified partition reassignments are active`},
		{election + "--topic moved --partition 0", elected},
		{election + "--path-to-json-file election.json", elected},
		{election + "--all-topic-partitions", noOutput + "|" + elected},
		{"TopicCommand --describe --topic moved", `Leader: 3\s+Replicas: 3,2\s`},
	})
}

func checkClusterTools(ctx context.Context, r *fixture) error {
	return r.runToolSteps(ctx, []toolStep{
		{"BrokerApiVersionsCommand", `(?s)(\(id: \d.*Produce\(0\): \d+ to.*){3}`},
		{"ClusterTool cluster-id", `Cluster ID: \S{36}`},
		{"ClusterTool list-endpoints", `(?s)(\d\s+localhost\s+9\d92\s.*){3}`},
		{"ClusterTool list-endpoints --include-fenced-brokers", `(?s)(unfenced.*){3}`},
		{"MetadataQuorumCommand describe --status", `LeaderId:\s+[123]\n`},
		{"MetadataQuorumCommand describe --replication", `(?s)Leader.*Follower.*Follower`},
		{"MetadataQuorumCommand describe --replication --human-readable", `ms ago`},
		{"FeatureCommand describe", `Feature: transaction\.version\s.*FinalizedVersionLevel: 2\s`},
	})
}

func checkPerformanceTools(ctx context.Context, r *fixture) error {
	const producer = "ProducerPerformance --topic perf --num-records 1000 --throughput -1 --record-size 100"
	if err := r.createTopic(ctx, "perf"); err != nil {
		return err
	}

	return r.runToolSteps(ctx, []toolStep{
		{producer, `1000 records sent`},
		{producer + " --transactional-id perf --transaction-duration-ms 100", `1000 records sent`},
		{"ConsumerPerformance --topic perf --num-records 2000", `, 2000, `},
	})
}

func checkTransactionsTool(ctx context.Context, r *fixture) error {
	const (
		tool      = "TransactionsCommand "
		partition = " --topic held --partition 0"
		noneHang  = `^Topic\s+Partition[^\n]*\n$`
	)
	if err := r.createTopic(ctx, "held"); err != nil {
		return err
	}

	for _, id := range []string{"aborted", "terminated"} {
		cl, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(seedBrokers(), ",")...), kgo.TransactionalID(id),
			kgo.TransactionTimeout(checkTimeout))
		if err != nil {
			return err
		}
		defer cl.Close()

		if err := cl.BeginTransaction(); err != nil {
			return err
		}
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: "held"}).FirstErr(); err != nil {
			return err
		}
	}

	steps := []toolStep{
		{tool + "list --transactional-id-pattern abor.*", `aborted\s.*Ongoing`},
		{tool + "list --duration-filter 1", `terminated\s.*Ongoing`},
		{tool + "describe --transactional-id aborted", `aborted\s.*Ongoing\s.*held-0`},
		{tool + "describe-producers" + partition, `(?s)\s0\s*\n.*\s1\s*\n`},
		{tool + "find-hanging --max-transaction-timeout 0" + partition, noneHang},
	}
	for id := 1; id <= nodeCount; id++ {
		broker := fmt.Sprint(" --broker-id ", id)
		steps = append(steps, toolStep{tool + "find-hanging --max-transaction-timeout 0" + broker, noneHang},
			toolStep{tool + "describe-producers" + broker + partition, `(?s)\s0\s*\n.*\s1\s*\n`})
	}

	return r.runToolSteps(ctx, append(steps,
		toolStep{tool + "abort --start-offset 0" + partition, noOutput},
		toolStep{tool + "describe --transactional-id aborted", `aborted\s.*CompleteAbort`},
		toolStep{tool + "forceTerminateTransaction --transactionalId terminated", noOutput},
		toolStep{tool + "describe-producers" + partition, `(?s)None\s*\n.*None\s*\n`},
	))
}
