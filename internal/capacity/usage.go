package capacity

import (
	"fmt"
	"strings"
	"unicode"
)

// WarningPercent is the usage from which health reports a limit.
const WarningPercent = 80

// Usage is the state of one limit.
type Usage struct {
	Limit     *Limit
	Used, Max int64
	// Cause describes what fills the limit. It is set only if the limit is nearly reached.
	Cause string
}

// Measure returns the usage of l. It calls rank only if the limit is nearly reached. rank may be nil.
func (l *Limit) Measure(used, limit int64, rank func(*Ranking)) Usage {
	u := Usage{Limit: l, Used: used, Max: limit}
	if rank != nil && u.IsNearlyReached() {
		var r Ranking
		rank(&r)
		if pattern, percent := r.Largest(); percent > 0 {
			u.Cause = fmt.Sprintf("%.80q accounts for %d%%", pattern, percent)
		}
	}
	return u
}

// Percent returns the used part of the limit, rounded down. It can exceed 100.
func (u Usage) Percent() int64 { return 100 * u.Used / max(u.Max, 1) }

// IsNearlyReached reports whether at least WarningPercent of the limit is used.
func (u Usage) IsNearlyReached() bool { return u.Max > 0 && u.Percent() >= WarningPercent }

// IsFullerThan reports whether u has used a larger part of its limit than other.
func (u Usage) IsFullerThan(other Usage) bool {
	return float64(u.Used)*float64(other.Max) > float64(other.Used)*float64(u.Max)
}

// Fullest returns the fullest usage of each limit that has a maximum, in the order of Limits.
func Fullest(all []Usage) (fullest []Usage) {
	byLimit := map[*Limit]Usage{}
	for _, u := range all {
		if known, ok := byLimit[u.Limit]; u.Max > 0 && (!ok || u.IsFullerThan(known)) {
			byLimit[u.Limit] = u
		}
	}

	for _, l := range Limits {
		if u, ok := byLimit[l]; ok {
			fullest = append(fullest, u)
		}
	}
	return fullest
}

// Ranking finds the kind of name that uses most of a limit. Generated names count together.
type Ranking struct {
	byPattern map[string]int64
	total     int64
}

// Add counts amount for a name.
func (r *Ranking) Add(name string, amount int64) {
	if r.byPattern == nil {
		r.byPattern = map[string]int64{}
	}
	r.byPattern[NamePattern(name)] += amount
	r.total += amount
}

// Largest returns the NamePattern with the largest amount, and its part of the total.
func (r *Ranking) Largest() (largest string, percent int64) {
	var amount int64
	for pattern, n := range r.byPattern { // ties are broken by name, so order does not matter
		if n > amount || n == amount && pattern < largest {
			largest, amount = pattern, n
		}
	}
	return largest, 100 * amount / max(1, r.total)
}

// NamePattern replaces the rest of a name with "*", from the first word that contains a digit.
func NamePattern(name string) string {
	digit := strings.IndexFunc(name, unicode.IsDigit)
	if digit < 0 {
		return name
	}
	return name[:strings.LastIndexAny(name[:digit], "-_.:/ ")+1] + "*"
}
