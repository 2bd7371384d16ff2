package main

import (
	"context"
	"fmt"
	"strings"
)

// checkShareTools runs kafka-console-share-consumer, and each action of kafka-share-groups.
func checkShareTools(ctx context.Context, r *fixture) error {
	const records = 100
	if err := r.createTopic(ctx, "jobs"); err != nil {
		return err
	}

	_, err := r.runProgram(ctx, distinctLines(records), "kcat", "-b", seedBrokers(), "-t", "jobs", "-P")
	if err != nil {
		return err
	}

	const (
		configs  = "ConfigCommand --group workers "
		consumer = "consumer.ConsoleShareConsumer --group workers --topic jobs --max-messages "
		list     = "consumer.group.ShareGroupCommand --list "
		group    = "consumer.group.ShareGroupCommand --group workers "
	)

	err = r.runToolSteps(ctx, []toolStep{
		{configs + "--alter --add-config share.auto.offset.reset=earliest", `Completed updating config`},
		{configs + "--describe", `share\.auto\.offset\.reset=earliest`},
		{consumer + fmt.Sprint(records), `^` + distinctLines(records) + `$`},
		{list + "--state", `workers\s+Empty`},
		{group + "--reset-offsets --topic jobs --to-earliest --execute", `workers\s+jobs\s+0\s+0\s`},
		{consumer + "40", `^` + distinctLines(40) + `$`},
		{group + "--describe", `workers\s+jobs\s+0\s+40\s+60\s`},
		{group + "--describe --offsets --verbose", `workers\s+jobs\s+0\s+\d+\s+40\s+60\s`},
		{group + "--reset-offsets --topic jobs --to-latest --dry-run", `workers\s+jobs\s+0\s+100\s`},
		{group + "--reset-offsets --all-topics --to-datetime 2020-01-01T00:00:00.000 --execute",
			`workers\s+jobs\s+0\s+0\s`},
		{group + "--delete-offsets --topic jobs", `jobs\s+Successful`},
		{group + "--delete", `was successful`},
		{configs + "--alter --add-config share.auto.offset.reset=earliest", `Completed updating config`},
	})
	if err != nil {
		return err
	}

	// The name now belongs to a new group, whose member stays and receives all records again.
	member, err := r.startConsumerProcess(ctx, "share-consumer", "java",
		kafkaToolArgs(r, "consumer.ConsoleShareConsumer", "--group", "workers", "--topic", "jobs")...)
	if err != nil {
		return err
	}
	if err := waitUntil(ctx, func() bool { return strings.Count(member.readStdout(), "\n") == records }); err != nil {
		return fmt.Errorf("%w; %w", err, checkSameLines(member.readStdout(), distinctLines(records)))
	}

	return r.runToolSteps(ctx, []toolStep{
		{group + "--describe --members", `console-share-consumer\s+1\s+jobs:0`},
		{group + "--describe --state", `Stable\s+1\s`},
	})
}
