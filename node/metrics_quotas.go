package node

import (
	"strings"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// busiestUsersMax is how many users get series of their own.
const busiestUsersMax = 20

var throttledUserLabels = []string{"user", "use"}

var clientGauges = []gaugeDefinition{
	{"client_quota_owed_seconds",
		"Like `multiraft_quota_owed_seconds`, for quotas by client ID. `user` is empty if all users share the quota.",
		[]string{"user", "client_id", "use"}, collectThrottledClients},
	{"user_request_time_ratio",
		"Request time of a user on this node over the last 5 to 10 s, in CPUs. Reported for the 20 busiest users.",
		[]string{"user"},
		userGauge(func(u *multiraftv1.ClientUsage) float64 { return u.GetRequestPercentage() / 100 })},
	{"user_requests_per_second", "Recent requests of one of the 20 busiest users.",
		[]string{"user"}, userGauge((*multiraftv1.ClientUsage).GetRequestRate)},
	{"user_received_bytes_per_second", "Recent bytes from one of the 20 busiest users.",
		[]string{"user"}, userGauge((*multiraftv1.ClientUsage).GetBytesInRate)},
	{"user_sent_bytes_per_second", "Recent bytes to one of the 20 busiest users.",
		[]string{"user"}, userGauge((*multiraftv1.ClientUsage).GetBytesOutRate)},
	{"user_errors_per_second", "Recent errors returned to one of the 20 busiest users.",
		[]string{"user"}, userGauge((*multiraftv1.ClientUsage).GetErrorRate)},
	{"user_connections", "Open Kafka connections and gRPC streams of one of the 20 busiest users.",
		[]string{"user"}, userGauge(func(u *multiraftv1.ClientUsage) float64 { return float64(u.GetConnections()) })},
}

func userGauge(value func(*multiraftv1.ClientUsage) float64) func(*scrapeSnapshot, emitSeriesFunc) {
	return func(s *scrapeSnapshot, emit emitSeriesFunc) {
		for _, u := range s.busiestUsers {
			emit(value(u), u.GetUser())
		}
	}
}

// collectThrottledUsers emits one series for each user who is currently over a quota.
func collectThrottledUsers(s *scrapeSnapshot, emit emitSeriesFunc) {
	for _, u := range s.throttled {
		if !u.ByClientID {
			emit(u.Owed.Seconds(), validLabel(u.User), u.Use.String())
		}
	}
}

func collectThrottledClients(s *scrapeSnapshot, emit emitSeriesFunc) {
	for _, u := range s.throttled {
		if u.ByClientID {
			emit(u.Owed.Seconds(), validLabel(u.User), u.ClientID, u.Use.String())
		}
	}
}

// validLabel converts a user name to valid UTF-8, which one from a certificate may not be.
func validLabel(user string) string { return strings.ToValidUTF8(user, "?") }
