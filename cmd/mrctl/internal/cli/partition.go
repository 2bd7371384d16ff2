package cli

import (
	"context"
	"errors"
	"io"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/position"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// ReadablePartition returns the partition in which a reset resolves its target.
func ReadablePartition(
	ctx context.Context, c *client.Client, topic string, p *multiraftv1.PartitionInfo,
) position.Partition {
	scan := func(from position.Position, to int64, visit func(int64) bool) error {
		cfg := client.ReadConfig{Partition: p.GetPartition(), From: flagvalue.ClientPosition(from),
			To: client.Offset(to)}
		reader, err := c.NewReader(ctx, topic, cfg)
		if err != nil {
			return err
		}

		for {
			record, err := reader.Next(ctx)
			if errors.Is(err, io.EOF) {
				return reader.Close()
			}
			if err != nil || !visit(record.Offset) {
				return errors.Join(err, reader.Close())
			}
		}
	}

	return position.Partition{Start: p.GetLogStart(), End: p.CommittedEnd(), Scan: scan}
}
