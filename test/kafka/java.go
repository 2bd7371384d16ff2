package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// runJavaTool runs one of Apache Kafka's own tools. Each uses about 100 MB of memory.
func (r *fixture) runJavaTool(ctx context.Context, input, class string, args ...string) (string, error) {
	return r.runProgram(ctx, input, "java", kafkaToolArgs(r, class, args...)...)
}

func kafkaToolArgs(r *fixture, class string, args ...string) []string {
	jars := filepath.Join(r.binDir, "kafka", "java", "*")
	java := []string{"-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", jars, "org.apache.kafka.tools." + class}
	bootstrap := []string{"--bootstrap-server", seedBrokers()}
	if class == "ClusterTool" { // its options follow the subcommand
		return slices.Concat(java, args, bootstrap)
	}
	return slices.Concat(java, bootstrap, args)
}

func javaChecks() clientCheckSuite {
	return clientCheckSuite{
		{name: "ClientCompatibilityTest", run: checkClientCompatibility},
		{name: "ConsoleConsumerReadsWhatConsoleProducerHasWritten", skipWhenShort: true, run: checkConsoleTools},
		{
			name: "VerifiableConsumerReadsEachRecordOfWhichVerifiableProducerWasTold",
			run:  newVerifiableClientsCheck("classic"),
		},
		{
			name: "VerifiableConsumerReadsEachRecordWhenTheCoordinatorAssigns",
			run:  newVerifiableClientsCheck("consumer", "--group-remote-assignor", "range"),
		},
		{
			name: "TwoConsoleConsumersShareATopicWhenTheCoordinatorAssigns",
			run:  newMultiConsumerGroupCheck("consumer", "consumer"),
		},
		{name: "ConsoleConsumersOfBothProtocolsShareATopic", run: newMultiConsumerGroupCheck("classic", "consumer")},
		{name: "AdminToolsWorkWithOneNodeDown", run: checkAdminToolsWithNodeDown}, // last, because the node stays down
	}
}

// createTopic creates a topic with one partition.
func (r *fixture) createTopic(ctx context.Context, topic string) error {
	out, err := r.cluster.MrctlCommand(ctx, "topic", "create", topic, "--partitions", "1",
		"--replicas", fmt.Sprint(nodeCount)).CombinedOutput()
	if err != nil {
		return fmt.Errorf("creating a topic: %w: %s", err, out)
	}
	return nil
}

func checkClientCompatibility(ctx context.Context, r *fixture) error {
	if err := r.createTopic(ctx, "compatibility"); err != nil {
		return err
	}

	out, err := r.runJavaTool(ctx, "", "ClientCompatibilityTest", "--topic", "compatibility",
		"--num-cluster-nodes", fmt.Sprint(nodeCount),
		"--offsets-for-times-supported", "true", "--cluster-id-supported", "true",
		"--expect-record-too-large-exception", "false",
		"--create-topics-supported", "true", "--describe-acls-supported", "true",
		"--describe-configs-supported", "true",
		"--idempotent-producer-supported", "true")
	if err == nil && !strings.Contains(out, "SUCCESS") {
		return fmt.Errorf("exited with code 0 but did not print SUCCESS: %s", out)
	}
	return err
}

func checkConsoleTools(ctx context.Context, r *fixture) error {
	const records = 500
	if err := r.createTopic(ctx, "console"); err != nil {
		return err
	}
	if _, err := r.runJavaTool(ctx, distinctLines(records), "ConsoleProducer", "--topic", "console"); err != nil {
		return err
	}

	got, err := r.runJavaTool(ctx, "", "consumer.ConsoleConsumer", "--topic", "console", "--partition", "0",
		"--offset", "earliest", "--max-messages", fmt.Sprint(records))
	if err != nil {
		return err
	}
	return checkSameLines(got, distinctLines(records))
}

// newVerifiableClientsCheck returns a check that runs VerifiableProducer, and then
// VerifiableConsumer with the given group protocol.
func newVerifiableClientsCheck(protocol string, args ...string) func(ctx context.Context, r *fixture) error {
	return func(ctx context.Context, r *fixture) error {
		const records = 5000
		topic := "verifiable-" + protocol

		// The tool turns retries off, so any leader change would fail its sends, as on Kafka.
		out, err := r.runJavaTool(ctx, "retries=2147483647\n", "VerifiableProducer", "--topic", topic,
			"--command-config", "/dev/stdin", "--max-messages", fmt.Sprint(records))
		if err != nil {
			return err
		}
		if n := strings.Count(out, `"name":"producer_send_success"`); n != records {
			return fmt.Errorf("%d of %d records were acknowledged", n, records)
		}

		out, err = r.runJavaTool(ctx, "", "VerifiableConsumer", append(
			[]string{"--topic", topic, "--group-id", topic, "--group-protocol", protocol, "--reset-policy", "earliest",
				"--max-messages", fmt.Sprint(records), "--verbose"}, args...)...)
		if err != nil {
			return err
		}
		if n := strings.Count(out, `"name":"record_data"`); n != records {
			return fmt.Errorf("%d of %d records were read", n, records)
		}
		return nil
	}
}

// newMultiConsumerGroupCheck returns a check in which a consumer group has one consumer for each
// given group protocol. Each consumer must read part of the topic.
func newMultiConsumerGroupCheck(protocols ...string) func(ctx context.Context, r *fixture) error {
	return func(ctx context.Context, r *fixture) error {
		const records = 3000
		topic := "shared-" + protocols[0]
		if out, err := r.cluster.MrctlCommand(ctx, "topic", "create", topic, "--partitions", fmt.Sprint(len(protocols)),
			"--replicas", fmt.Sprint(nodeCount)).CombinedOutput(); err != nil {
			return fmt.Errorf("creating a topic: %w: %s", err, out)
		}

		var members []*consumerProcess
		for i, protocol := range protocols {
			m, err := r.startConsumerProcess(ctx, fmt.Sprintf("%s%d", topic, i), "java",
				kafkaToolArgs(r, "consumer.ConsoleConsumer",
					"--topic", topic, "--group", topic,
					"--from-beginning", "--command-property", "group.protocol="+protocol)...)
			if err != nil {
				return err
			}
			members = append(members, m)
		}

		if err := r.waitPartitionsAssigned(ctx, topic, len(protocols)); err != nil {
			return err
		}
		if _, err := r.runJavaTool(ctx, distinctLines(records), "ConsoleProducer", "--topic", topic,
			"--command-property", "batch.size=1000"); err != nil {
			return err
		}

		read := func() (all string) {
			for _, m := range members {
				all += m.readStdout()
			}
			return all
		}

		if err := waitUntil(ctx, func() bool { return strings.Count(read(), "\n") >= records }); err != nil {
			return fmt.Errorf("%w; %w", err, checkSameLines(read(), distinctLines(records)))
		}
		if slices.ContainsFunc(members, func(m *consumerProcess) bool { return m.readStdout() == "" }) {
			return errors.New("one of them has read nothing")
		}
		return checkSameLines(read(), distinctLines(records))
	}
}

// waitPartitionsAssigned waits until kafka-consumer-groups shows that the given number of members
// have one partition each.
func (r *fixture) waitPartitionsAssigned(ctx context.Context, group string, members int) error {
	for {
		out, err := r.runJavaTool(ctx, "", "consumer.group.ConsumerGroupCommand", "--describe", "--group", group,
			"--members")
		if ctx.Err() != nil {
			return fmt.Errorf("the group is not shared: %w: %s", err, out)
		}
		if err == nil && strings.Count(out, " 1 ") >= members {
			return nil
		}
	}
}

// checkAdminToolsWithNodeDown kills the first bootstrap server, and then runs the admin tools.
func checkAdminToolsWithNodeDown(ctx context.Context, r *fixture) error {
	const name = "node-down" // name of both the topic and the consumer group
	if err := r.createTopic(ctx, name); err != nil {
		return err
	}
	if _, err := r.runProgram(ctx, distinctLines(1), "kcat", "-b", seedBrokers(), "-t", name, "-P"); err != nil {
		return err
	}
	if _, err := r.runProgram(ctx, "", "kcat", "-b", seedBrokers(), "-G", name, "-o", "beginning",
		"-e", name); err != nil {
		return err
	}
	if err := r.killAndAwaitMetadataUpdate(ctx, 1); err != nil {
		return err
	}

	return r.runToolSteps(ctx, []toolStep{
		{"FeatureCommand describe", `Feature: group\.version\s.*FinalizedVersionLevel: 1\s`},
		{"MetadataQuorumCommand describe --status",
			`(?s)LeaderId:\s+[23]\n.*CurrentVoters:.*"id": 1,.*"id": 2,.*"id": 3,`},
		{"TopicCommand --describe --topic " + name, `Leader: [23]\s+Replicas: \d,\d,\d\s+Isr: [23],[23]\s`},
		{"ConfigCommand --alter --topic " + name + " --add-config retention.ms=86400000", `Completed updating config`},
		{"ConfigCommand --describe --topic " + name, `retention\.ms=86400000`},
		{"ConfigCommand --describe --entity-type brokers --all", `(?s)configs for broker 2 .*configs for broker 3 `},
		{"consumer.group.ConsumerGroupCommand --list", `(?m)^` + name + `$`},
	})
}

// toolStep is a command line of one of Kafka's tools, and a pattern that its output must match.
type toolStep struct{ command, wantPattern string }

// runToolSteps runs all steps, and returns the errors of those that failed.
func (r *fixture) runToolSteps(ctx context.Context, steps []toolStep) error {
	var errs []error
	for _, tool := range steps {
		args := strings.Fields(tool.command)
		out, err := r.runJavaTool(ctx, "", args[0], args[1:]...)
		if err == nil && !regexp.MustCompile(tool.wantPattern).MatchString(out) {
			err = fmt.Errorf("the output does not match %s: %s", tool.wantPattern, out)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", tool.command, err))
		}
	}

	return errors.Join(errs...)
}

// killAndAwaitMetadataUpdate kills a node, and waits until no other node lists it as a broker.
func (r *fixture) killAndAwaitMetadataUpdate(ctx context.Context, killed int) error {
	if _, err := r.cluster.Kill(killed); err != nil {
		return err
	}

	for id := 1; id <= nodeCount; id++ {
		if id == killed {
			continue
		}

		var out string
		var kcatErr error
		if err := waitUntil(ctx, func() bool {
			out, kcatErr = r.runProgram(ctx, "", "kcat", "-b", kafkaAddr(id), "-L")
			return kcatErr == nil && !strings.Contains(out, kafkaAddr(killed))
		}); err != nil {
			return fmt.Errorf("node %d still lists node %d: %w: %s", id, killed, errors.Join(err, kcatErr), out)
		}
	}

	return nil
}
