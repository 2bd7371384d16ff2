package records

import (
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/position"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/registry/decoding"
)

// partitionEnd is the end of an offsetRange that extends to the end of its partition.
const partitionEnd = math.MaxInt64

// offsetRange is the offsets [from, to) of a partition.
type offsetRange struct {
	partition uint32
	from, to  int64
	// endMayMove is client.ReadConfig.EndMayMove.
	endMayMove bool
}

// String returns the range as --offsets takes it.
func (r offsetRange) String() string {
	if r.endMayMove {
		return fmt.Sprintf("%d:%d-end", r.partition, r.from)
	}
	return fmt.Sprintf("%d:%d-%d", r.partition, r.from, r.to)
}

// offsetRangePattern limits the digits so that the numbers cannot overflow.
var offsetRangePattern = regexp.MustCompile(`^(\d{1,9}):(\d{1,18})-(\d{1,18}|end)$`)

// parseOffsetRanges parses the values of --offsets.
func parseOffsetRanges(values []string) (ranges []offsetRange, err error) {
	if len(values) == 0 {
		return nil, nil
	}

	seen := map[uint32]bool{}
	for text := range strings.SplitSeq(strings.Join(values, ","), ",") {
		match := offsetRangePattern.FindStringSubmatch(strings.TrimSpace(text))
		if match == nil {
			return nil, fmt.Errorf("invalid --offsets range %.80q: want PARTITION:FROM-TO, such as 0:120-500", text)
		}

		numbers := [3]int64{2: partitionEnd}
		for i, digits := range match[1:] {
			if n, err := strconv.ParseInt(digits, 10, 64); err == nil { // only "end" is not a number
				numbers[i] = n
			}
		}

		r := offsetRange{partition: uint32(numbers[0]), from: numbers[1], to: numbers[2]}
		if r.from > r.to {
			return nil, fmt.Errorf("invalid --offsets range %q: FROM is after TO", text)
		}
		if seen[r.partition] {
			return nil, fmt.Errorf("--offsets has more than one range for partition %d", r.partition)
		}

		seen[r.partition] = true
		ranges = append(ranges, r)
	}
	return ranges, nil
}

// copyPlan holds what a copy determines before it stores a record.
type copyPlan struct {
	source, target  *multiraftv1.DescribeResponse
	ranges          []offsetRange // in the order of copying; none is empty
	partsWithSchema []string      // of the target
}

// plan checks both topics, and resolves the flags to offsets.
func (c *copyOptions) plan(ctx context.Context, cluster *client.Client) (plan copyPlan, err error) {
	describing, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()

	partitions := c.partitions()
	for _, r := range c.givenRanges {
		partitions = append(partitions, r.partition)
	}

	plan.source, err = cluster.Describe(describing, c.topic, true, partitions...)
	if err != nil {
		return plan, err
	}

	plan.target, err = cluster.Describe(describing, c.target, false)
	if err != nil {
		return plan, err
	}
	if !c.AsGiven {
		plan.partsWithSchema = findPartsWithSchema(describing, cluster, c.target, c.Stderr)
	}

	// The records behind an open transaction cannot be read until it has ended.
	for atStart := plan.source; ; {
		plan.ranges, err = c.resolveRanges(ctx, cluster, plan.source, atStart)
		if !errors.Is(err, errTransactionOpen) || !async.Sleep(describing, transactionPollInterval) {
			break
		}

		source, describeErr := cluster.Describe(describing, c.topic, true, partitions...)
		if describeErr != nil {
			return plan, errors.Join(err, describeErr)
		}
		plan.source = source
	}

	if err != nil {
		return plan, err
	}
	return plan, c.checkTarget(&plan)
}

const transactionPollInterval = 200 * time.Millisecond

var errTransactionOpen = errors.New("a transaction is still open")

// resolveRanges returns the ranges to copy, which end at the high watermarks of atStart at the latest.
func (c *copyOptions) resolveRanges(
	ctx context.Context, cluster *client.Client, source, atStart *multiraftv1.DescribeResponse,
) (wanted []offsetRange, err error) {
	if wanted = c.givenRanges; wanted == nil {
		if wanted, err = c.resolvePositions(ctx, cluster, source); err != nil {
			return nil, err
		}
	}
	return c.limitToCommitted(wanted, source, atStart)
}

// resolvePositions returns the range from --from to --to in each described partition.
func (c *copyOptions) resolvePositions(
	ctx context.Context, cluster *client.Client, source *multiraftv1.DescribeResponse,
) ([]offsetRange, error) {
	partitions := source.GetPartitions()
	if c.from.Kind == position.Offset {
		// As in "mrctl consume", the offset need not exist in every partition.
		partitions = slices.DeleteFunc(slices.Clone(partitions), func(p *multiraftv1.PartitionInfo) bool {
			return p.GetHighWatermark() >= 0 && p.GetHighWatermark() < c.from.Value
		})
		if len(partitions) == 0 {
			return nil, fmt.Errorf("--from %d is beyond the end of every selected partition of %s",
				c.from.Value, c.topic)
		}
	}

	ranges := make([]offsetRange, len(partitions))
	err := async.Try(ctx, concurrentLookupsMax, len(ranges), func(ctx context.Context, i int) (err error) {
		p := partitions[i]
		resolve := func(at position.Position) (int64, error) {
			switch at.Kind {
			case position.Start:
				return p.GetLogStart(), nil
			case position.End:
				return partitionEnd, nil
			case position.Offset:
				return at.Value, nil
			}

			cfg := client.ReadConfig{Partition: p.GetPartition(), RetryTimeout: c.Timeout}
			offset, err := lookUpOffset(ctx, cluster, source, cfg, flagvalue.ClientPosition(at))
			return min(offset, p.CommittedEnd()), err
		}

		r := &ranges[i]
		r.partition = p.GetPartition()
		r.from, err = resolve(c.from)
		if err != nil {
			return err
		}
		if r.from < p.GetLogStart() {
			return fmt.Errorf("%s/%d starts at offset %d, so the records from offset %d are deleted; use a later "+
				"--from, or --from start", c.topic, r.partition, p.GetLogStart(), r.from)
		}

		r.to, err = resolve(c.to)
		return err
	})
	return ranges, err
}

// limitToCommitted ends each range at its high watermark in atStart, and drops the empty ones. It fails if an
// open transaction holds back a part of a range.
func (c *copyOptions) limitToCommitted(
	wanted []offsetRange, source, atStart *multiraftv1.DescribeResponse,
) (ranges []offsetRange, err error) {
	for _, r := range wanted {
		p := source.FindPartition(r.partition)
		end, last := p.CommittedEnd(), atStart.FindPartition(r.partition).GetHighWatermark()
		switch {
		case end < 0 || p.GetLogStart() < 0:
			return nil, fmt.Errorf("the offsets of %s/%d are unknown; check mrctl cluster health", c.topic, r.partition)
		case r.from > p.GetHighWatermark():
			return nil, fmt.Errorf("%s/%d ends at offset %d, before offset %d",
				c.topic, r.partition, p.GetHighWatermark(), r.from)
		case end < last && (r.to > end || r.to == end && c.to.Kind == position.Time):
			return nil, fmt.Errorf("%w at offset %d of %s/%d; see mrctl txn list, or end the copy there with --to",
				errTransactionOpen, end, c.topic, r.partition)
		}

		// A copy into the source itself would move the end with its own records.
		r.endMayMove = r.to == partitionEnd && source.GetCompacting() && c.topic != c.target
		r.to = min(r.to, last)
		if r.from < r.to {
			ranges = append(ranges, r)
		}
	}
	return ranges, nil
}

func (c *copyOptions) checkTarget(plan *copyPlan) error {
	if plan.target.GetFollowing() {
		return fmt.Errorf("topic %s is a mirror, and accepts no records before mrctl mirror promote", c.target)
	}

	for _, r := range plan.ranges {
		if c.keepsPartition && plan.target.FindPartition(r.partition) == nil {
			return fmt.Errorf("--same-partition needs partition %d in topic %s; add partitions with mrctl topic "+
				"alter, or omit the flag", r.partition, c.target)
		}
	}

	for _, s := range plan.target.GetSettings() {
		if s.GetName() == topicsetting.TimestampType && s.GetValue() == "LogAppendTime" {
			fmt.Fprintf(c.Stderr, "mrctl: warning: topic %s replaces the timestamps, because its %s is %s\n",
				c.target, s.GetName(), s.GetValue())
		}
	}
	return nil
}

// checkRecord refuses a record that does not suit the target. Unlike the rejection of a batch, this
// stops the copy exactly at the record, and also works in a dry run.
func (p *copyPlan) checkRecord(r *client.Record) error {
	target := p.target.GetName()
	if limit := int(p.target.GetRecordBytesMax()); limit > 0 && r.Bytes() > limit {
		return addSizeLimitHint(
			fmt.Errorf("the record has %d bytes, but topic %s accepts only %d", r.Bytes(), target, limit), target)
	}
	if r.Key == nil && p.target.GetCompacting() {
		return fmt.Errorf("the record has no key, but topic %s is compacted; to omit such records, "+
			"add --filter '.key != null'", target)
	}
	if part := partWithoutSchemaID(target, p.partsWithSchema, r); part != "" {
		return fmt.Errorf("%s; %s", decoding.PlainTextWarning(target, part), storeAnywayHint)
	}
	return nil
}
