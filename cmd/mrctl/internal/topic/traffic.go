package topic

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/units"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Traffic is the size and use of a topic.
type Traffic struct {
	// The sizes are those of one replica of each partition. They are absent if a partition is unavailable.
	Bytes       *int64 `json:"bytes,omitempty"`
	RemoteBytes *int64 `json:"remote_bytes,omitempty"`
	output.Rates

	LastProducedMs int64 `json:"last_produced_ms"` // 0 if no use is known
	LastConsumedMs int64 `json:"last_consumed_ms"`

	Clients       []topicClient `json:"clients,omitempty"`
	HiddenClients uint32        `json:"hidden_clients,omitempty"`
	MissingNodes  []uint64      `json:"missing_nodes,omitempty"`
}

type topicClient struct {
	Role       string `json:"role"`
	User       string `json:"user"`
	ClientID   string `json:"client_id"`
	LastUsedMs int64  `json:"last_used_ms"`
}

// queryTraffic returns the traffic of one topic or of all, by topic ID. It reports a failure or a gap on
// stderr, because the rest of a topic's description is most needed when nodes fail.
func queryTraffic(ctx context.Context, c *client.Client, topic string, stderr io.Writer) map[uint64]*Traffic {
	ctx, cancel := context.WithTimeout(ctx, leaderQueryTimeout)
	defer cancel()

	resp, err := c.DescribeTraffic(ctx, &multiraftv1.DescribeTrafficRequest{Topic: topic})
	if err != nil {
		fmt.Fprintf(stderr, "Sizes and traffic are not shown: %v\n", err)
		return nil
	}
	if len(resp.GetMissingNodes()) > 0 {
		fmt.Fprintln(stderr, output.MissingTrafficText(resp.GetMissingNodes()))
	}

	byID := map[uint64]*Traffic{}
	for _, t := range resp.GetTopics() {
		byID[t.GetTopicId()] = newTraffic(t, resp.GetMissingNodes())
	}
	return byID
}

func newTraffic(t *multiraftv1.TopicTraffic, missingNodes []uint64) *Traffic {
	traffic := &Traffic{
		Rates: output.NewRates(t.GetRates()), LastProducedMs: t.GetLastProducedMs(),
		LastConsumedMs: t.GetLastConsumedMs(), HiddenClients: t.GetHiddenClients(), MissingNodes: missingNodes,
	}
	if size := t.GetSize(); size != nil {
		traffic.Bytes, traffic.RemoteBytes = new(size.GetBytes()), new(size.GetRemoteBytes())
	}

	for _, c := range t.GetClients() {
		role := "producer"
		if c.GetIsConsumer() {
			role = "consumer"
		}
		traffic.Clients = append(traffic.Clients, topicClient{role, c.GetUser(), c.GetClientId(), c.GetTimeMs()})
	}
	return traffic
}

// trafficHeader names the columns of Traffic.cells.
const trafficHeader = "SIZE\tIN/S\tOUT/S\tLAST-PRODUCED\tLAST-CONSUMED"

// cells accepts a nil receiver.
func (t *Traffic) cells() string {
	if t == nil {
		return "?\t?\t?\t?\t?"
	}
	return fmt.Sprintf("%s\t%s\t%s\t%s\t%s", t.sizeText(), units.FormatRoundedSize(t.BytesIn),
		units.FormatRoundedSize(t.BytesOut), formatLastUse(t.LastProducedMs), formatLastUse(t.LastConsumedMs))
}

// sizeText includes the records in the bucket.
func (t *Traffic) sizeText() string {
	if t.Bytes == nil {
		return "?"
	}
	return units.FormatRoundedSize(float64(*t.Bytes + *t.RemoteBytes))
}

func formatLastUse(millis int64) string {
	if millis == 0 {
		return "-"
	}
	return time.UnixMilli(millis).UTC().Format(time.RFC3339)
}

// writeText prints nothing for a nil receiver.
func (t *Traffic) writeText(w io.Writer) {
	if t == nil {
		return
	}

	fmt.Fprintf(w, "\nSIZE\t%s\tLAST-PRODUCED\tLAST-CONSUMED\n%s\t%s\t%s\t%s\n", output.RatesHeader, t.sizeText(),
		t.Cells(), formatLastUse(t.LastProducedMs), formatLastUse(t.LastConsumedMs))

	if len(t.Clients) > 0 {
		fmt.Fprintln(w, "\nROLE\tUSER\tCLIENT-ID\tLAST-USED")
	}
	for _, c := range t.Clients {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", c.Role, output.ClientCell(c.User), output.ClientCell(c.ClientID),
			formatLastUse(c.LastUsedMs))
	}
	if t.HiddenClients > 0 {
		fmt.Fprintf(w, "\nNot shown without the describe permission on the cluster: %s of other users\n",
			units.FormatCount(int(t.HiddenClients), "client"))
	}
}
