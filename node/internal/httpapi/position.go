package httpapi

import (
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/internal/position"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// startPositionSetter is a function that sets where a ReadRequest starts to read a partition.
type startPositionSetter func(*multiraftv1.ReadRequest, *multiraftv1.PartitionInfo)

var errInvalidStartPosition = errors.New("the starting point must be \"start\", \"end\", an offset, " +
	"-N for the last N records of each partition, a duration such as 15m, or a time with a time zone, such as " +
	"2026-12-24T07:00:00Z (in a URL, write + as %2B)")

func parseStartPosition(text string) (startPositionSetter, error) {
	// The client's time zone is unknown.
	from, err := position.Parse(text, time.Now(), nil)
	switch {
	case err != nil:
		return nil, errInvalidStartPosition
	case from.Kind == position.Start:
		return startAtPosition(multiraftv1.Position_POSITION_START), nil
	case from.Kind == position.End:
		return startAtPosition(multiraftv1.Position_POSITION_END), nil
	case from.Kind == position.Time:
		return func(r *multiraftv1.ReadRequest, _ *multiraftv1.PartitionInfo) {
			r.From = &multiraftv1.ReadRequest_TimestampMs{TimestampMs: from.Value}
		}, nil
	}

	return func(r *multiraftv1.ReadRequest, p *multiraftv1.PartitionInfo) {
		offset := from.Value
		if offset < 0 {
			end := p.CommittedEnd()
			if r.GetUncommitted() {
				end = p.GetHighWatermark()
			}
			offset = max(0, p.GetLogStart(), end+offset)
		}
		r.From = &multiraftv1.ReadRequest_Offset{Offset: offset}
	}, nil
}

func startAtPosition(p multiraftv1.Position) startPositionSetter {
	return func(r *multiraftv1.ReadRequest, _ *multiraftv1.PartitionInfo) {
		r.From = &multiraftv1.ReadRequest_Position{Position: p}
	}
}
