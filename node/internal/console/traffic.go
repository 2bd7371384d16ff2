package console

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// trafficRowsMax is the number of topics, and of partitions, that the page lists.
const trafficRowsMax = 20

// serveTraffic serves the rankings of "mrctl top --by".
func (c *Console) serveTraffic(_ http.ResponseWriter, _ *http.Request, v *visitor) (*pageToRender, error) {
	resp, err := c.describeTraffic(v, &multiraftv1.DescribeTrafficRequest{WithPartitions: true})
	if err != nil {
		return nil, err
	}

	resp.Topics, resp.Partitions = busiest(resp.GetTopics()), busiest(resp.GetPartitions())
	return &pageToRender{templateName: "traffic", title: "Traffic", autoRefresh: true, templateData: resp}, nil
}

// describeTraffic runs as the visitor.
func (c *Console) describeTraffic(
	v *visitor, req *multiraftv1.DescribeTrafficRequest,
) (*multiraftv1.DescribeTrafficResponse, error) {
	ctx, cancel := context.WithTimeout(v.ctx, leaderQueryTimeout)
	defer cancel()
	return c.adminClient.DescribeTraffic(ctx, req)
}

// busiest returns the rows with the most bytes per second.
func busiest[T interface {
	GetRates() *multiraftv1.TrafficRates
}](rows []T) []T {
	rows = slices.DeleteFunc(rows, func(row T) bool { return row.GetRates() == nil })
	slices.SortStableFunc(rows, func(a, b T) int { return cmp.Compare(byteRate(b.GetRates()), byteRate(a.GetRates())) })
	return rows[:min(len(rows), trafficRowsMax)]
}

func byteRate(r *multiraftv1.TrafficRates) float64 { return r.GetBytesIn() + r.GetBytesOut() }

// fetchTraffic returns the traffic of all topics, by their IDs.
func (c *Console) fetchTraffic(ctx context.Context) (map[uint64]*multiraftv1.TopicTraffic, error) {
	resp, err := c.cfg.Services.DescribeTraffic(ctx, &multiraftv1.DescribeTrafficRequest{})
	byID := make(map[uint64]*multiraftv1.TopicTraffic, len(resp.GetTopics()))
	for _, t := range resp.GetTopics() {
		byID[t.GetTopicId()] = t
	}
	return byID, err
}

// LastUsedMs returns the Unix time of the last produced or consumed record, or 0 if none is known.
func (t topicStats) LastUsedMs() int64 {
	return max(t.Traffic.GetLastProducedMs(), t.Traffic.GetLastConsumedMs())
}
