package node

import "strings"

var throttledLabels = []string{"user", "use"}

// collectThrottledUsers emits one series for each user who is currently over a quota.
func collectThrottledUsers(s *scrapeState, f emitFunc) {
	if s.table == nil {
		return
	}
	for _, u := range s.source.quotas.Slowed() {
		// A name from a certificate may be invalid UTF-8.
		f(u.Owed.Seconds(), strings.ToValidUTF8(u.User, "?"), u.Use.String())
	}
}
