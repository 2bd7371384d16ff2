package main

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

//go:embed Transactions.java
var javaTransactionsSource []byte

// The Java and sarama test programs run the transactions below. Each transaction writes one record
// to each of two partitions. The first column is the record's value, and the second is how the
// transaction ends.
//
//	committed       committed, together with the consumer offset 1
//	aborted         aborted
//	across restart  committed when standard input ends; all nodes restart before that
//	after restart   committed, together with the consumer offset 2
//	fenced          a second producer starts; the commit fails, and "commit rejected" is printed
//	last            committed by the second producer
//	aborted         aborted, together with the consumer offset 4
//
// The programs then print the committed records of each partition, and the committed offset. They
// fetch one batch at a time, so that some fetches find only aborted records.
const (
	committedValues   = "committed\nacross restart\nafter restart\nlast\n"
	transactionOutput = "commit rejected\n" + committedValues + committedValues + "offset 2\n"
)

// transactionalClient is a producer program that keeps a transaction open until its input ends.
type transactionalClient struct {
	name    string // the client's name, which is also its topic name and its transactional ID
	command []string
	input   string
	// recordsBeforeRestart is the number of records that the program writes before it waits for the
	// cluster restart.
	recordsBeforeRestart    int
	wantOutput, wantRecords string
	// retryLogPatterns are regular expressions that the client's log must match. A match proves
	// that the test has exercised the client's retries after the cluster restart. Only clients with
	// version 1 of the transaction protocol need those retries.
	retryLogPatterns []string

	stdin          io.WriteCloser
	stdout, stderr bytes.Buffer
	processCtx     context.Context // done once the program has exited and exitErr is set
	exitErr        error
}

func transactionalClients(r *fixture) []*transactionalClient {
	program := func(name string, command []string, repeatPatterns ...string) *transactionalClient {
		return &transactionalClient{
			name:                 name,
			command:              slices.Concat(command, []string{seedBrokers(), name}),
			recordsBeforeRestart: 6,
			wantOutput:           transactionOutput,
			wantRecords:          committedValues + committedValues,
			retryLogPatterns:     repeatPatterns,
		}
	}

	java := func(jars string) []string {
		return []string{
			"java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(r.binDir, "kafka", jars, "*"),
			"-Dorg.slf4j.simpleLogger.log.org.apache.kafka.clients.producer.internals.TransactionManager=trace",
			"Transactions.java",
		}
	}

	lines := distinctLines(100) // kcat reads its input in blocks, so it needs more than one line
	return []*transactionalClient{
		program("java-3.9", java("java3.9"), `EndTxnResponseData\(.*errorCode=14\b`,
			`TxnOffsetCommitResponseData\(.*errorCode=14\b`),
		program("java-4.4", java("java")),
		program("sarama", []string{filepath.Join(r.binDir, "kafka", "goclients"), "transact"}, `endtxn.*still loading`,
			`txn-offset-commit.*still loading`),
		// The -E flag keeps kcat running during the restart. Without it, kcat exits once it has
		// lost its connections to all nodes.
		{
			name:                 "librdkafka",
			input:                lines,
			recordsBeforeRestart: 1,
			wantRecords:          lines,
			retryLogPatterns:     []string{`EndTxn.*COORDINATOR_LOAD_IN_PROGRESS`},
			command: []string{
				"kcat", "-b", seedBrokers(), "-P", "-E", "-t", "librdkafka", "-p", "0", "-m", "60", "-d", "eos", "-X",
				"transactional.id=librdkafka", "-X", "transaction.timeout.ms=300000",
			},
		},
	}
}

// transactionSuite checks that clients can commit and abort transactions, get fenced by a newer
// producer, and read only committed records. The clients run concurrently, so that they share one
// restart of the cluster.
type transactionSuite struct{}

func (transactionSuite) runTests(ctx context.Context, r *fixture, suite string) (testOutcomes, error) {
	if err := os.WriteFile(filepath.Join(r.dir, "Transactions.java"), javaTransactionsSource, 0o644); err != nil {
		return nil, err
	}

	clients := transactionalClients(r)
	for _, c := range clients {
		if err := c.start(ctx, r); err != nil {
			return nil, err
		}
	}

	var checks clientCheckSuite
	for _, c := range clients {
		// Wait until the client has written recordsBeforeRestart records. With -c N, kcat exits
		// after it has read N records.
		_, waitErr := r.runProgram(c.processCtx, "", "kcat", "-b", seedBrokers(), "-C", "-t", c.name,
			"-c", strconv.Itoa(c.recordsBeforeRestart), "-X", "isolation.level=read_uncommitted", "-X",
			"fetch.wait.max.ms=10")
		checks = append(checks, clientCheck{
			name: "Transactions/" + c.name,
			run: func(ctx context.Context, r *fixture) error {
				return errors.Join(c.finishAndVerify(ctx, r), waitErr)
			},
		})
	}

	if err := r.restartNodesOneByOne(ctx); err != nil {
		return nil, err
	}
	return checks.runTests(ctx, r, suite)
}

func (c *transactionalClient) start(ctx context.Context, r *fixture) (err error) {
	if err := r.runMrctl(ctx, "topic", "create", c.name, "--partitions", "2",
		"--replicas", fmt.Sprint(nodeCount)); err != nil {
		return err
	}

	cmd := r.command(ctx, c.command[0], c.command[1:]...)
	cmd.Stdout = &c.stdout
	cmd.Stderr = &c.stderr
	c.stdin, err = cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}

	// Detach from ctx, so that running is done only once the program has exited. Canceling ctx
	// kills the program.
	running, exited := context.WithCancel(context.WithoutCancel(ctx))
	c.processCtx = running
	go func() {
		defer exited()
		c.exitErr = errors.Join(cmd.Wait(), os.WriteFile(filepath.Join(r.dir, c.name+".log"), c.stderr.Bytes(), 0o644))
	}()
	_, err = io.WriteString(c.stdin, c.input)
	return err
}

// finishAndVerify closes the client program's stdin, which lets the program run to its end. It then
// checks the program's output and the records in its topic.
func (c *transactionalClient) finishAndVerify(ctx context.Context, r *fixture) error {
	_ = c.stdin.Close() // Close fails only if the program has exited, which exitErr reports.
	select {
	case <-c.processCtx.Done():
	case <-ctx.Done():
		return fmt.Errorf("waiting for the program to exit: %w", ctx.Err())
	}

	if c.exitErr != nil {
		return fmt.Errorf("%w; see %s.log", c.exitErr, c.name)
	}
	if got := c.stdout.String(); got != c.wantOutput {
		return fmt.Errorf("got the output %q, want %q", got, c.wantOutput)
	}

	for _, pattern := range c.retryLogPatterns {
		if !regexp.MustCompile(pattern).Match(c.stderr.Bytes()) {
			return fmt.Errorf("the client did not have to repeat a request: %s.log does not match %s", c.name, pattern)
		}
	}
	return c.checkRecords(ctx, r)
}

// checkRecords reads the topic's committed records with librdkafka, one batch at a time.
func (c *transactionalClient) checkRecords(ctx context.Context, r *fixture) error {
	var got string
	var readErr error

	// Poll, because a transaction's commit returns before its records are visible to consumers.
	if err := waitUntil(ctx, func() bool {
		got, readErr = r.runProgram(ctx, "", "kcat", "-b", seedBrokers(), "-C", "-t", c.name, "-e", "-q",
			"-X", "isolation.level=read_committed", "-X", "max.partition.fetch.bytes=1", "-X", "fetch.wait.max.ms=10")
		return readErr != nil || strings.Count(got, "\n") >= strings.Count(c.wantRecords, "\n")
	}); err != nil || readErr != nil {
		return errors.Join(err, readErr)
	}

	return checkSameLines(got, c.wantRecords)
}

// restartNodesOneByOne restarts each node, so that every Raft group starts a new term.
func (r *fixture) restartNodesOneByOne(ctx context.Context) error {
	for id := 1; id <= nodeCount; id++ {
		_, err := r.cluster.Stop(id) // the exit code does not matter to the clients
		if err == nil {
			err = r.cluster.Start(id)
		}
		if err == nil {
			err = r.cluster.WaitHealthy(ctx)
		}
		if err != nil {
			return fmt.Errorf("restarting node %d: %w", id, err)
		}
	}
	return nil
}
