package console

import (
	"context"
	"net/http"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// leaderQueryTimeout bounds a query to a coordinator or to the metadata leader. It is shorter than
// the time after which static/page.js reports that the node is not responding.
const leaderQueryTimeout = 3 * time.Second

// partitionNumbersShownMax is the number of partitions that a transaction's page lists per topic.
const partitionNumbersShownMax = 30

// transactionRow is a transactional ID with its latest transaction.
type transactionRow struct {
	*multiraftv1.TransactionSummary
}

// Age returns how long the transaction has been unfinished, or "" if it has finished.
func (t transactionRow) Age() string {
	if t.StartMs == nil {
		return ""
	}
	return units.FormatRoundedDuration(max(0, time.Since(time.UnixMilli(t.GetStartMs()))))
}

// Timeout returns the transaction timeout for display.
func (t transactionRow) Timeout() string { return units.FormatMillis(int64(t.GetTimeoutMs())) }

// AbortCommand returns the command that aborts the transaction, or "" if it cannot be aborted.
func (t transactionRow) AbortCommand() string {
	if t.GetState() != "Ongoing" {
		return ""
	}
	return usertext.Command("mrctl txn abort %s", t.GetTransactionalId())
}

// unavailableMessage returns a message if err means that a coordinator has no reachable leader. The
// page then shows the message and keeps refreshing. Any other error is returned.
func unavailableMessage(err error) (string, error) {
	switch status.Code(err) {
	case codes.DeadlineExceeded:
		return "a transaction coordinator did not respond within " +
			units.FormatRoundedDuration(leaderQueryTimeout), nil
	case codes.Unavailable:
		return errorMessage(err), nil
	}
	return "", err
}

// serveTransactions serves the list of transactions. The query runs as the visitor and is not
// cached, because the coordinators apply ACLs before they truncate the list.
func (c *Console) serveTransactions(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	ctx, cancel := context.WithTimeout(v.ctx, leaderQueryTimeout)
	defer cancel()

	req := &multiraftv1.ListTransactionsRequest{Prefix: r.FormValue("q"), IncludeIdle: r.FormValue("idle") != ""}
	resp, err := c.transactionClient.ListTransactions(ctx, req)
	problem, err := unavailableMessage(err)
	if err != nil {
		return nil, err
	}

	rows := make([]transactionRow, len(resp.GetTransactions()))
	for i, t := range resp.GetTransactions() {
		rows[i] = transactionRow{t}
	}

	return &pageToRender{templateName: "transactions", title: "Transactions", autoRefresh: true, templateData: struct {
		List         pagedList[transactionRow]
		IncludesIdle bool
		OmittedCount uint32
		Problem      string
	}{paginate(rows, r, len(rows)), req.GetIncludeIdle(), resp.GetOmitted(), problem}}, nil
}

// transactionTopicRow lists the partitions of a transaction in one topic.
type transactionTopicRow struct{ Name, Partitions string }

func (c *Console) serveTransaction(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	ctx, cancel := context.WithTimeout(v.ctx, leaderQueryTimeout)
	defer cancel()

	id := r.FormValue("id")
	resp, err := c.transactionClient.DescribeTransaction(ctx,
		&multiraftv1.DescribeTransactionRequest{TransactionalId: id})
	problem, err := unavailableMessage(err)
	if err != nil {
		return nil, err
	}

	var topics []transactionTopicRow
	for _, t := range resp.GetTopics() {
		topics = append(topics, transactionTopicRow{t.GetName(), formatPartitionNumbers(t.GetPartitions())})
	}

	return &pageToRender{templateName: "transaction", title: id, autoRefresh: true, templateData: struct {
		ID, Problem string
		Transaction transactionRow
		HasOffsets  bool
		Topics      pagedList[transactionTopicRow]
	}{id, problem, transactionRow{resp.GetTransaction()}, resp.GetHasOffsets(), paginate(topics, r, len(topics))}}, nil
}

func formatPartitionNumbers(partitions []uint32) string {
	var shown []string
	for _, p := range partitions[:min(len(partitions), partitionNumbersShownMax)] {
		shown = append(shown, strconv.FormatUint(uint64(p), 10))
	}

	text := strings.Join(shown, ", ")
	if more := len(partitions) - len(shown); more > 0 {
		text += " and " + formatNumber(more) + " more"
	}
	return text
}
