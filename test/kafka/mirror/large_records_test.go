package mirror

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	largeTopic            = "large"
	largeRecordBytes      = 50_000_000
	largeRecordsPerWriter = 2
	largeLimit            = "52428800"
)

// largeLines returns the values of one writer, each with a line break.
func largeLines(writer byte) (lines []byte) {
	random, raw := rand.NewChaCha8([32]byte{writer}), make([]byte, largeRecordBytes/2)
	for range largeRecordsPerWriter {
		_, _ = random.Read(raw) // never fails
		lines = append(hex.AppendEncode(lines, raw), '\n')
	}
	return lines
}

func sortedLineHashes(lines []byte) (hashes []string) {
	for line := range bytes.Lines(lines) {
		hashes = append(hashes, fmt.Sprintf("%x", sha256.Sum256(line)))
	}
	slices.Sort(hashes)
	return hashes
}

func writeLinesWithFranzGo(ctx context.Context, producer *kgo.Client, lines []byte) error {
	var records []*kgo.Record
	for line := range bytes.Lines(lines) {
		records = append(records, kgo.SliceRecord(line[:len(line)-1]))
	}
	return send(ctx, producer, records...)
}

// writeLinesToFiles writes one file per line for kcat, which needs quadratic time to read a line.
func writeLinesToFiles(dir string, lines []byte) (files []string, err error) {
	for line := range bytes.Lines(lines) {
		file := filepath.Join(dir, fmt.Sprint(len(files)))
		if err := os.WriteFile(file, line[:len(line)-1], 0o600); err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	return files, nil
}

func runWithInput(ctx context.Context, input []byte, command ...string) ([]byte, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &stderr

	output, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", command[0], err, stderr.Bytes()[max(0, stderr.Len()-2000):])
	}
	return output, nil
}

func TestLargeRecords(t *testing.T) {
	f := newFixture(t, startBroker(t))
	ctx, cancel := context.WithTimeout(t.Context(), 4*waitTimeout)
	defer cancel()

	batchLimit := kgo.ProducerBatchMaxBytes(largeRecordBytes + 1000)
	lines := largeLines(0)
	f.source.CreateTopic(t, largeTopic, 1, harness.Settings{"max.message.bytes": largeLimit})
	testkit.Must(t, writeLinesWithFranzGo(ctx, f.source.newProducer(t, largeTopic, batchLimit), lines))

	f.mrctl(t, "mirror", "check", "--source", sourceFile)
	f.startCopier(t)
	f.waitForCopy(t, largeTopic)
	f.promote(t, "--all", "--quiet", "1s")

	servers := f.target.bootstrapServers()
	java := []string{"java", "-Xmx1g", "-cp", filepath.Join(f.broker.servers.JARDir, "*")}
	kcat := []string{"kcat", "-b", servers, "-t", largeTopic, "-p", "0", "-X", "message.max.bytes=" + largeLimit}
	producer := f.target.newProducer(t, largeTopic, batchLimit)
	writeWith := func(command []string, args ...string) func([]byte) error {
		return func(lines []byte) error {
			_, err := runWithInput(ctx, lines, slices.Concat(command, args)...)
			return err
		}
	}

	writers := []func([]byte) error{
		writeWith(java, "org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", servers, "--topic", largeTopic,
			"--sync", "--message-send-max-retries", "1000", "--request-timeout-ms", "30000",
			"--max-memory-bytes", "200000000", "--command-property", "max.request.size="+largeLimit),
		func(lines []byte) error {
			files, err := writeLinesToFiles(t.TempDir(), lines)
			if err != nil {
				return err
			}
			return writeWith(slices.Concat(kcat, strings.Fields("-P -E -X enable.idempotence=true"), files))(nil)
		},
		func(lines []byte) error { return writeLinesWithFranzGo(ctx, producer, lines) },
	}

	// The leader dies while each client in turn has written one of its records.
	for i, write := range writers {
		more, result := largeLines(byte(i+1)), make(chan error, 1)
		lines = append(lines, more...)
		leader, _, err := f.cluster.Leader(ctx, largeTopic, 0)
		testkit.Must(t, err)

		go func() { result <- write(more) }()
		testkit.Eventually(t, "a record is written", func() bool {
			return len(result) > 0 || f.target.endOffsets(t, largeTopic)[0] > int64((i+1)*largeRecordsPerWriter)
		}, testkit.WaitTimeout(waitTimeout))

		_, err = f.cluster.Kill(leader)
		testkit.Must(t, errors.Join(err, <-result, f.cluster.Start(leader), f.cluster.WaitHealthy(ctx)))
	}

	// In the end, only a replica that was copied holds the records.
	f.mrctl(t, "topic", "alter", largeTopic, "--replicas", "1")
	for _, node := range []string{"1", "2"} {
		waitUntil(t, "the partition has moved to node "+node, func() error {
			output, err := f.tryMrctl(t, "partition", "move", largeTopic, "0", "--to", node)
			if err != nil {
				return fmt.Errorf("%w: %s", err, output)
			}
			return nil
		})
	}

	want := sortedLineHashes(lines)
	for _, reader := range [][]string{
		slices.Concat(kcat, strings.Fields("-C -e -q")),
		slices.Concat(java, []string{"org.apache.kafka.tools.consumer.ConsoleConsumer", "--bootstrap-server", servers,
			"--topic", largeTopic, "--from-beginning", "--max-messages", fmt.Sprint(len(want))}),
	} {
		output, err := runWithInput(ctx, nil, reader...)
		testkit.Must(t, err)
		checkEqual(t, "records that "+reader[0]+" has read", sortedLineHashes(output), want)
	}

	f.mrctl(t, "backup", "backup", "--topic", largeTopic, "--no-consumers")
	f.mrctl(t, "restore", "backup", "--topic", largeTopic, "--as", "restored")

	var restored []byte
	for _, r := range f.target.read(t, "restored") {
		restored = append(append(restored, r.Value...), '\n')
	}
	checkEqual(t, "restored records that franz-go has read", sortedLineHashes(restored), want)
}
