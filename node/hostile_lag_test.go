package node

import (
	"fmt"
	"math"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// invalidMeasureLagCases returns test cases that send invalid MeasureLag requests. Nodes use that
// RPC among themselves to measure consumer lag.
func (s *hostileClient) invalidMeasureLagCases() (all []invalidInputCase) {
	ask := func(input string, questions []*multiraftv1.LagQuestion, want func([]*multiraftv1.LagAnswer) bool) {
		all = append(all, invalidInputCase{"ConsumerService.MeasureLag", input, s.leaderID, func() error {
			resp, err := multiraftv1.NewConsumerServiceClient(s.cachedConn(s.clientAddr(s.leader))).MeasureLag(s.ctx,
				&multiraftv1.MeasureLagRequest{Questions: questions})
			if err == nil && !want(resp.GetAnswers()) {
				return fmt.Errorf("MeasureLag() returned the unexpected response %v", resp)
			}
			return err
		}})
	}

	ask("groups that are not there, or have no records",
		[]*multiraftv1.LagQuestion{{}, {GroupId: 4711}, {GroupId: math.MaxUint64}, {GroupId: 1}},
		func(a []*multiraftv1.LagAnswer) bool {
			return len(a) == 4 && a[0].End == nil && a[1].End == nil && a[2].End == nil && a[3].GetEnd() == 0
		})

	first := int64(math.MinInt64)
	last := int64(math.MaxInt64)
	ask("offsets -2^63 and 2^63-1",
		[]*multiraftv1.LagQuestion{
			{GroupId: uint64(s.partitionRaftGroup), Committed: &first},
			{GroupId: uint64(s.partitionRaftGroup), Committed: &last},
		}, func(a []*multiraftv1.LagAnswer) bool {
			return len(a) == 2 && a[0].GetNext() == 0 && a[0].GetTimeMs() > 0 && a[1].GetNext() == a[1].GetEnd()
		})

	ask("1501 questions", make([]*multiraftv1.LagQuestion, 1501), nil)
	return all
}
