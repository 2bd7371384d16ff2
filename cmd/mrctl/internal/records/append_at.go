package records

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const singleBatchHint = "--at stores all of stdin as one batch, so split the input and append each part separately"

// runConditional implements "mrctl produce --at".
func (a *appendOptions) runConditional(cmd *cobra.Command) error {
	offset, err := strconv.ParseInt(a.expectedOffsetText, 10, 64)
	if err != nil || offset < 0 {
		return cli.UsageError(fmt.Errorf("--at must be an offset of 0 or more, not %q", a.expectedOffsetText))
	}

	for _, flag := range []string{"rate", "batch-bytes", "compress", "trace"} {
		if cmd.Flags().Changed(flag) {
			return cli.UsageError(fmt.Errorf(
				"--at and --%s cannot be used together: --at sends one uncompressed, untraced batch", flag))
		}
	}

	c, err := a.OpenTracedClient(cmd.Context(), nil)
	if err != nil {
		return err
	}

	err = a.addMissingKeyHint(cmd.Context(), c, a.appendStdinAt(cmd, c, offset))
	return errors.Join(err, c.Close())
}

func (a *appendOptions) appendStdinAt(cmd *cobra.Command, c *client.Client, offset int64) error {
	describeCtx, cancelDescribe := context.WithTimeout(cmd.Context(), a.Timeout)
	defer cancelDescribe()

	var partitions []uint32 // empty means all partitions
	if a.partition != client.AnyPartition {
		partitions = []uint32{uint32(a.partition)}
	}

	topic, err := c.Describe(describeCtx, a.topic, false, partitions...)
	if err != nil {
		return err
	}
	if n := len(topic.GetPartitions()); n > 1 {
		return cli.UsageError(fmt.Errorf("--at requires --partition, because topic %s has %d partitions", a.topic, n))
	}

	a.findSchemas(describeCtx, c)
	records, err := a.awaitBatch(cmd, int(topic.GetRecordBytesMax()))
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(cmd.Context(), a.Timeout)
	defer cancel()

	receipt, err := c.AppendAt(ctx, a.topic, max(a.partition, 0), offset, records...)
	if errors.Is(err, client.BatchTooLarge) {
		return fmt.Errorf("%w; %s", err, singleBatchHint)
	}
	if err != nil {
		return err
	}

	fmt.Fprintf(cmd.ErrOrStderr(), "appended %d records\n", len(records))
	if !a.printAcks {
		return nil
	}

	t := &ackTracker{options: a, ackOutputWriter: bufio.NewWriter(cmd.OutOrStdout())}
	t.err = t.printReceipt(receipt)
	return t.finishAndGetError()
}

// awaitBatch reads all of stdin, unless the command is interrupted first.
func (a *appendOptions) awaitBatch(cmd *cobra.Command, recordBytesMax int) ([]client.Record, error) {
	if isTerminal(cmd.InOrStdin()) {
		fmt.Fprintln(cmd.ErrOrStderr(), terminalPrompt)
	}

	// A read of stdin cannot be interrupted, so this goroutine is abandoned after an interrupt.
	var records []client.Record
	done := make(chan error, 1)
	go func() {
		var err error
		records, err = a.readBatch(a.newRecordReader(cmd.InOrStdin(), recordBytesMax))
		done <- err
	}()

	select {
	case err := <-done:
		return records, err
	case <-cmd.Context().Done():
		return nil, errors.New("interrupted before the end of stdin; no records were appended")
	}
}

// readBatch stops at the size that no node accepts, which bounds the memory for a large input.
func (a *appendOptions) readBatch(in *stdinRecordReader) (records []client.Record, err error) {
	var encoded recordbatch.Builder
	for {
		record, err := a.nextRecord(in)
		switch {
		case errors.Is(err, io.EOF) && len(records) == 0:
			return nil, errors.New("stdin is empty, but --at requires at least one record")
		case errors.Is(err, io.EOF):
			return records, nil
		case err != nil:
			return nil, err
		}

		record.Key, record.Value = bytes.Clone(record.Key), bytes.Clone(record.Value)
		encoded.Add(&record.Record)
		if encoded.Len() > recordbatch.InflatedBytesMax {
			return nil, fmt.Errorf("stdin exceeds the batch size limit of %d bytes at line %d; %s",
				recordbatch.InflatedBytesMax, in.lineNumber, singleBatchHint)
		}
		records = append(records, record.Record)
	}
}
