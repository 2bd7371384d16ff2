package output

import (
	"fmt"

	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// nameRunesMax keeps one long name from widening a whole table. The JSON output has all of it.
const nameRunesMax = 60

// ClientCell returns text from a client in a form that cannot break a table.
func ClientCell(text string) string {
	if runes := []rune(text); len(runes) > nameRunesMax {
		text = string(runes[:nameRunesMax]) + "..."
	}
	return DashIfEmpty(usertext.Printable(text))
}

// Rates is the recent traffic of a topic, a partition or a node, per second.
type Rates struct {
	BytesIn    float64 `json:"bytes_in_rate"`
	BytesOut   float64 `json:"bytes_out_rate"`
	RecordsIn  float64 `json:"records_in_rate"`
	RecordsOut float64 `json:"records_out_rate"`
}

// RatesHeader names the columns of [Rates.Cells].
const RatesHeader = "IN/S\tOUT/S\tRECORDS-IN/S\tRECORDS-OUT/S"

// NewRates converts r, which may be nil.
func NewRates(r *multiraftv1.TrafficRates) Rates {
	return Rates{r.GetBytesIn(), r.GetBytesOut(), r.GetRecordsIn(), r.GetRecordsOut()}
}

// Cells returns the rates, separated by tabs.
func (r Rates) Cells() string {
	return fmt.Sprintf("%s\t%s\t%s\t%s", units.FormatRoundedSize(r.BytesIn), units.FormatRoundedSize(r.BytesOut),
		units.FormatRounded(r.RecordsIn), units.FormatRounded(r.RecordsOut))
}

// MissingTrafficText says what a report lacks without the given nodes.
func MissingTrafficText(nodes []uint64) string {
	return "The traffic and the latest clients of these nodes are missing, because they did not respond: " +
		FormatList(nodes)
}
