package top

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/units"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

type ranking struct {
	Users        []row    `json:"users"`
	Clients      []row    `json:"clients"`
	MissingNodes []uint64 `json:"missing_nodes"`
	OnlyUser     string   `json:"only_user,omitempty"`
}

type row struct {
	User              string             `json:"user"`
	ClientID          string             `json:"client_id,omitempty"`
	OtherClients      bool               `json:"other_clients,omitempty"`
	RequestPercentage float64            `json:"request_percentage"`
	RequestRate       float64            `json:"request_rate"`
	BytesInRate       float64            `json:"bytes_in_rate"`
	BytesOutRate      float64            `json:"bytes_out_rate"`
	Connections       uint32             `json:"connections"`
	ErrorRate         float64            `json:"error_rate"`
	ThrottleMillis    uint64             `json:"throttle_ms"`
	TopRequest        string             `json:"top_request"`
	RequestRates      map[string]float64 `json:"request_rates,omitempty"`
	Hosts             []string           `json:"hosts"`
	Libraries         []string           `json:"libraries"`
}

func newRanking(resp *multiraftv1.ListClientsResponse) ranking {
	return ranking{
		newRows(resp.GetUsers()), newRows(resp.GetClients()), output.EmptyIfNil(resp.GetMissingNodes()),
		resp.GetOnlyUser(),
	}
}

func newRows(all []*multiraftv1.ClientUsage) []row {
	rows := []row{}
	for _, u := range all {
		rows = append(rows, row{
			User:              u.GetUser(),
			ClientID:          u.GetClientId(),
			OtherClients:      u.GetOtherClients(),
			RequestPercentage: u.GetRequestPercentage(),
			RequestRate:       u.GetRequestRate(),
			BytesInRate:       u.GetBytesInRate(),
			BytesOutRate:      u.GetBytesOutRate(),
			Connections:       u.GetConnections(),
			ErrorRate:         u.GetErrorRate(),
			ThrottleMillis:    u.GetThrottleMs(),
			TopRequest:        u.GetTopRequest(),
			RequestRates:      u.GetRequestRates(),
			Hosts:             output.EmptyIfNil(u.GetHosts()),
			Libraries:         output.EmptyIfNil(u.GetLibraries()),
		})
	}
	return rows
}

func (r ranking) writeText(w io.Writer) {
	const columns = "TIME\tREQUESTS/S\tIN/S\tOUT/S\tCONNECTIONS\tERRORS/S\tTHROTTLE\tTOP REQUEST\tHOSTS\tLIBRARY\n"

	// Without logins, the table of users would have only one row.
	if slices.ContainsFunc(r.Users, func(u row) bool { return u.User != "ANONYMOUS" }) {
		fmt.Fprint(w, "USER\t"+columns)
		for _, u := range r.Users {
			fmt.Fprintf(w, "%s\t%s\n", u.userText(), u.loadText())
		}
		fmt.Fprintln(w)
	}

	fmt.Fprint(w, "USER\tCLIENT ID\t"+columns)
	for _, c := range r.Clients {
		fmt.Fprintf(w, "%s\t%s\t%s\n", c.userText(), c.clientText(), c.loadText())
	}

	if r.OnlyUser != "" {
		fmt.Fprintln(w, "\nOther users are not shown without the describe permission on the cluster.")
	}
	if len(r.MissingNodes) > 0 {
		fmt.Fprintf(w, "\nThese nodes did not report their clients: %s\n", output.FormatList(r.MissingNodes))
	}
}

func (r row) userText() string {
	if r.User == "" {
		return "(other users)"
	}
	return output.ClientCell(r.User)
}

func (r row) clientText() string {
	if r.OtherClients {
		return "(other client IDs)"
	}
	return output.ClientCell(r.ClientID)
}

func (r row) loadText() string {
	throttle := "-"
	if r.ThrottleMillis > 0 {
		throttle = units.FormatMillis(int64(r.ThrottleMillis))
	}

	return fmt.Sprintf("%.1f%%\t%s\t%s\t%s\t%d\t%s\t%s\t%s\t%s\t%s", r.RequestPercentage,
		units.FormatRounded(r.RequestRate), units.FormatRoundedSize(r.BytesInRate),
		units.FormatRoundedSize(r.BytesOutRate), r.Connections, units.FormatRounded(r.ErrorRate), throttle,
		output.ClientCell(r.TopRequest), output.DashIfEmpty(strings.Join(r.Hosts, ",")),
		output.ClientCell(strings.Join(r.Libraries, ", ")))
}
