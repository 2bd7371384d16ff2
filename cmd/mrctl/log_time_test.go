package main

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// A node stores records while its clock is ahead, and restarts with the right time. Health must
// report the topics, and each command that it suggests must have the promised effect.
func TestHealthAdviceForFutureLogTime(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()

	var firstStart node.Config
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		testkit.AdvanceClock(t, 25*time.Minute)
		f := startNodeFixture(t, func(cfg *node.Config) { firstStart = *cfg })
		f.mustRun("", "topic create events --partitions 1 --retention 10s")
		f.mustRun("", "topic create keys --partitions 1 --config cleanup.policy=compact --config segment.ms=1000 "+
			"--config min.compaction.lag.ms=1000 --config delete.retention.ms=1000")
		f.mustRun("v\n", "append events")
		f.mustRun("\n", "append keys --key deleted --tombstone")
	})

	// Every fake clock starts at the same time, so this one is 25 minutes behind the log.
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		f := startNodeFixture(t, func(cfg *node.Config) { cfg.KV = firstStart.KV })
		const updates = 8
		for range updates {
			f.mustRun(strings.Repeat("v", 400_000), "append events")
			f.mustRun(strings.Repeat("v", 400_000), "append keys --key k")
		}

		count := func(topic string) int {
			return strings.Count(f.mustRun("", "read --print offset "+topic).stdout, "\n")
		}

		testkit.AdvanceClock(t, time.Minute)
		if events, keys := count("events"), count("keys"); events != updates+1 || keys != updates+1 {
			t.Fatalf("the topics have %d and %d records, want all %d because none ages", events, keys, updates+1)
		}

		health := f.mustRun("", "cluster health").stdout
		commands := regexp.MustCompile(`(?m)mrctl (.*?)(?:\. | && |$)`).FindAllStringSubmatch(health, -1)
		follow := func(pattern, topic string) {
			placeholders := strings.NewReplacer("SIZE", "1MiB --yes", "NEW_DIR", filepath.Join(t.TempDir(), "backup"))
			for _, command := range commands {
				if regexp.MustCompile(pattern + ".* " + topic).MatchString(command[1]) {
					f.mustRun("", placeholders.Replace(command[1]))
				}
			}
		}

		if strings.Count(health, "until 2026-01-01T00:25:") != 2 {
			t.Fatalf("cluster health printed %s, want two notes with the log time", health)
		}

		for topic, recordsAfterReset := range map[string]int{"events": 0, "keys": 1} {
			follow("alter", topic)
			testkit.Eventually(t, topic+" shrinks by size", func() bool { return count(topic) <= 4 })

			follow("(backup|delete|restore)", topic)
			testkit.Eventually(t, topic+" shrinks by age", func() bool { return count(topic) == recordsAfterReset })
		}

		if health := f.mustRun("", "cluster health").stdout; strings.Contains(health, "log time") {
			t.Errorf("cluster health after the restores printed %s, want no note about log time", health)
		}
	})
}
