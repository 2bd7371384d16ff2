package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

//go:embed CreateTopics.java
var javaTopicCreatorSource []byte

const (
	quotaRecords = 600
	// quotaRunMin is below what each quota allows, and far above the time without one.
	quotaRunMin = 6 * time.Second
)

// quotaInput has 600 kB.
func quotaInput() string {
	return strings.ReplaceAll(distinctLines(quotaRecords), "\n", strings.Repeat("x", 1000)+"\n")
}

// runThrottled runs a client as a user with one quota. The client must be throttled, and must succeed.
func (r *fixture) runThrottled(ctx context.Context, user, limit string, run func() error) error {
	if err := r.runMrctl(ctx, "quota", "set", "--for-user", user, limit); err != nil {
		return err
	}

	start := time.Now()
	millis, err := r.longestThrottleDuring(ctx, user, run)
	if err != nil {
		return fmt.Errorf("with %s: %w", limit, err)
	}

	if elapsed := time.Since(start); elapsed < quotaRunMin || millis == 0 {
		err = fmt.Errorf("with %s, the client took %v with a throttle time of %d ms, want at least %v and some",
			limit, elapsed, millis, quotaRunMin)
	}
	return errors.Join(err, r.runMrctl(ctx, "quota", "delete", "--for-user", user))
}

// longestThrottleDuring samples mrctl top while run runs, because its window is shorter than a run.
func (r *fixture) longestThrottleDuring(ctx context.Context, user string, run func() error) (longest int, err error) {
	done := make(chan error, 1)
	go func() { done <- run() }()

	ticker := time.NewTicker(2 * time.Second)
	defer ticker.Stop()
	for {
		select {
		case runErr := <-done:
			return longest, errors.Join(runErr, err)
		case <-ticker.C:
			millis, topErr := r.throttleMillis(ctx, user)
			longest, err = max(longest, millis), errors.Join(err, topErr)
		}
	}
}

func (r *fixture) throttleMillis(ctx context.Context, user string) (int, error) {
	out, err := r.cluster.MrctlCommand(ctx, "top", "--sort", "throttle", "-o", "json").Output()
	if err != nil {
		return 0, fmt.Errorf("mrctl top: %w", err)
	}

	var top struct {
		Users []struct {
			User   string `json:"user"`
			Millis int    `json:"throttle_ms"`
		} `json:"users"`
	}
	err = json.Unmarshal(out, &top)
	for _, u := range top.Users {
		if u.User == user {
			return u.Millis, err
		}
	}
	return 0, err
}

// checkRecordQuotas produces and consumes under the quotas on bytes and on request time.
func (r *fixture) checkRecordQuotas(
	ctx context.Context, name string, produce func() error, consume func() (string, error),
) error {
	err := errors.Join(r.createTopic(ctx, name),
		r.createUser(ctx, name, "--read", name, "--write", name, "--group", "*"))
	if err != nil {
		return err
	}

	return errors.Join(
		r.runThrottled(ctx, name, "producer_byte_rate=60kB", produce),
		r.runThrottled(ctx, name, "consumer_byte_rate=60kB", func() error {
			got, err := consume()
			return errors.Join(err, checkSameLines(got, quotaInput()))
		}),
		r.runThrottled(ctx, name, "request_percentage=0.02", produce))
}

func checkKcatQuotas(ctx context.Context, r *fixture) error {
	const name = "kcat-quotas"
	flags := append(r.kcatFlags("SASL_SSL", "SCRAM-SHA-256", name, name), "-t", name)
	return r.checkRecordQuotas(ctx, name,
		func() error {
			_, err := r.runProgram(ctx, quotaInput(), "kcat", append(flags, "-P", "-X", "batch.size=10000")...)
			return err
		},
		func() (string, error) { return r.runProgram(ctx, "", "kcat", append(flags, "-C", "-e", "-q")...) })
}

func checkJavaQuotas(ctx context.Context, r *fixture) error {
	const name = "java-quotas"
	file, err := r.writeJavaLoginProperties(name)
	if err != nil {
		return err
	}

	err = r.checkRecordQuotas(ctx, name,
		func() error {
			_, err := r.runJavaTool(ctx, quotaInput(), "ConsoleProducer", "--topic", name, "--command-config", file,
				"--request-timeout-ms", "30000")
			return err
		},
		func() (string, error) {
			return r.runJavaTool(ctx, "", "consumer.ConsoleConsumer", "--topic", name, "--partition", "0",
				"--offset", "earliest", "--max-messages", fmt.Sprint(quotaRecords), "--command-config", file)
		})
	err = errors.Join(err, r.addAllowACL(ctx, name, "all topic:"+name+"-*"),
		os.WriteFile(filepath.Join(r.dir, "CreateTopics.java"), javaTopicCreatorSource, 0o644))
	if err != nil {
		return err
	}

	// The first topic leaves a debt of 10 s.
	return r.runThrottled(ctx, name, "controller_mutation_rate=0.5", func() error {
		_, err := r.runProgram(ctx, "", "java", "-Xmx256m", "-XX:TieredStopAtLevel=1",
			"-cp", filepath.Join(r.binDir, "kafka", "java", "*"), "CreateTopics.java",
			seedBrokers(), file, name+"-", "11", "1")
		return err
	})
}
