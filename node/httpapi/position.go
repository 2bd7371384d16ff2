package httpapi

import (
	"errors"
	"strconv"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// startPositionSetter is a function that sets where a ReadRequest starts to read a partition.
type startPositionSetter func(*multiraftv1.ReadRequest, *multiraftv1.PartitionInfo)

var errInvalidStartPosition = errors.New("the starting point must be \"start\", \"end\", an offset, " +
	"-N for the last N records of each partition, or a time such as 2026-12-24T07:00:00Z (in a URL, write + as %2B)")

func parseStartPosition(text string) (startPositionSetter, error) {
	switch text {
	case "start", "earliest":
		return startAtPosition(multiraftv1.Position_POSITION_START), nil
	case "end", "latest":
		return startAtPosition(multiraftv1.Position_POSITION_END), nil
	}

	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return func(r *multiraftv1.ReadRequest, p *multiraftv1.PartitionInfo) {
			offset := n
			if n < 0 {
				end := p.CommittedEnd()
				if r.GetUncommitted() {
					end = p.GetHighWatermark()
				}
				offset = max(0, p.GetLogStart(), end+n)
			}
			r.From = &multiraftv1.ReadRequest_Offset{Offset: offset}
		}, nil
	}

	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return nil, errInvalidStartPosition
	}

	return func(r *multiraftv1.ReadRequest, _ *multiraftv1.PartitionInfo) {
		r.From = &multiraftv1.ReadRequest_TimestampMs{TimestampMs: t.UnixMilli()}
	}, nil
}

func startAtPosition(p multiraftv1.Position) startPositionSetter {
	return func(r *multiraftv1.ReadRequest, _ *multiraftv1.PartitionInfo) {
		r.From = &multiraftv1.ReadRequest_Position{Position: p}
	}
}
