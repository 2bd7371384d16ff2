package console

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// clientRowsMax is the number of users, and of clients, that the page lists.
const clientRowsMax = 50

type clientsPage struct {
	*multiraftv1.ListClientsResponse
	Sort     string
	Measures []string
	Quotas   []quotaRow // those that can apply to a visitor who sees only its own load
}

type quotaRow struct{ Clients, Limits string }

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

	p := clientsPage{resp, sort, []string{"time", "requests", "bytes", "connections", "errors", "throttle"}, nil}
	if resp.GetOnlyUser() != "" {
		if p.Quotas, err = c.ownQuotas(ctx); err != nil {
			return nil, err
		}
	}
	return &pageToRender{templateName: "clients", title: "Clients", autoRefresh: true, templateData: p}, nil
}

func (c *Console) ownQuotas(ctx context.Context) (rows []quotaRow, err error) {
	resp, err := c.accessClient.ListUsers(ctx, &multiraftv1.ListUsersRequest{AcceptsOwnQuotas: true})
	table := accessspec.NewQuotaTable(resp)
	for _, e := range table.Entities() {
		var limits []string
		for k := range accessspec.QuotaKeyCount {
			if limit := table[e][k]; limit != 0 {
				limits = append(limits, k.String()+"="+k.FormatLimit(limit))
			}
		}
		rows = append(rows, quotaRow{e.String(), strings.Join(limits, ", ")})
	}
	return rows, err
}
