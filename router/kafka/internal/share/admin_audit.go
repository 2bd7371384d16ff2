package share

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// AuditedAPIs returns the audit log functions of the administrative requests in this package.
func AuditedAPIs() handler.AuditTable {
	return handler.AuditTable{
		kmsg.AlterShareGroupOffsets:  handler.AuditFromResponse(logAlterOffsets),
		kmsg.DeleteShareGroupOffsets: handler.AuditFromResponse(logDeleteOffsets),
	}
}

// logAlterOffsets writes one line for each distinct result of a topic's partitions.
func logAlterOffsets(
	a *handler.AuditedRequest, req *kmsg.AlterShareGroupOffsetsRequest, resp *kmsg.AlterShareGroupOffsetsResponse,
) {
	for i, t := range req.Topics {
		offsetsByCode := map[int16][]string{}
		for j, p := range t.Partitions {
			code := resp.ErrorCode
			if code == 0 { // a response with a top-level error lists no topics
				code = resp.Topics[i].Partitions[j].ErrorCode
			}
			offsetsByCode[code] = append(offsetsByCode[code], fmt.Sprint(p.Partition, ":", p.StartOffset))
		}

		for _, code := range slices.Sorted(maps.Keys(offsetsByCode)) {
			action := audit.NewAction(audit.ResetQueue, audit.ConsumerGroupTarget(req.GroupID)).
				WithTopic(audit.TopicTarget(t.Topic)).WithDetail("offsets", audit.JoinWithCommas(offsetsByCode[code]))
			a.Log(action, code, resp.ErrorMessage, groupResource(req.GroupID), handler.TopicResource(t.Topic))
		}
	}
}

func logDeleteOffsets(
	a *handler.AuditedRequest, req *kmsg.DeleteShareGroupOffsetsRequest, resp *kmsg.DeleteShareGroupOffsetsResponse,
) {
	for i, t := range req.Topics {
		code, message := resp.ErrorCode, resp.ErrorMessage
		if code == 0 {
			code, message = resp.Topics[i].ErrorCode, resp.Topics[i].ErrorMessage
		}

		action := audit.NewAction(audit.AlterQueue, audit.ConsumerGroupTarget(req.GroupID)).
			WithDetail("remove_topics", t.Topic)
		a.Log(action, code, message, groupResource(req.GroupID), handler.TopicResource(t.Topic))
	}
}
