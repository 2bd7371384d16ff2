package queues

import (
	"context"
	"fmt"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// appendEach appends records, and splits a batch that the topic refuses. It calls report with the
// Offset field of each record that is stored, or refused on its own.
func (s *Service) appendEach(
	ctx context.Context, topic *metav1.Topic, partition uint32, records []recordbatch.Record,
	report func(offset int64, refusal error),
) error {
	if len(records) == 0 {
		return nil
	}

	batch, err := recordbatch.Encode(nil, recordbatch.None, records)
	if err != nil {
		return err
	}

	_, err = s.logs.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{Item: &multiraftv1.AppendItem{
		TopicId:   topic.GetTopicId(),
		Partition: partition,
		Content:   &multiraftv1.AppendItem_Batch{Batch: batch},
	}})

	switch r := reason.FromError(err); {
	case err != nil && r != reason.BatchTooLarge && r != reason.RecordTooLarge && r != reason.InvalidBatch:
		return fmt.Errorf("append to topic %s: %w", topic.GetName(), err)

	case err == nil || len(records) == 1:
		for i := range records {
			report(records[i].Offset, err)
		}
		return nil
	}

	if err := s.appendEach(ctx, topic, partition, records[:len(records)/2], report); err != nil {
		return err
	}
	return s.appendEach(ctx, topic, partition, records[len(records)/2:], report)
}
