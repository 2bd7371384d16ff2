package console

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// clientRowsMax is the number of users, and of clients, that the page lists.
const clientRowsMax = 50

type clientsPage struct {
	*multiraftv1.ListClientsResponse
	Sort     string
	Measures []string
}

// serveClients serves the ranking of "mrctl top". The query runs as the visitor, and skips nodes that are
// known to be down.
func (c *Console) serveClients(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	ctx, cancel := context.WithTimeout(v.ctx, leaderQueryTimeout)
	defer cancel()

	sort := strings.ToLower(cmp.Or(r.FormValue("sort"), "time"))
	resp, err := c.adminClient.ListClients(ctx, &multiraftv1.ListClientsRequest{Sort: sort, Limit: clientRowsMax})
	if err != nil {
		return nil, err
	}

	p := clientsPage{resp, sort, []string{"time", "requests", "bytes", "connections", "errors", "throttle"}}
	return &pageToRender{templateName: "clients", title: "Clients", autoRefresh: true, templateData: p}, nil
}
