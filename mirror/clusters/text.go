package clusters

import (
	"fmt"
	"slices"
	"strings"
)

// SummarizeNames lists the first few names in sorted order.
func SummarizeNames(names []string) string {
	const shownMax = 10
	names = slices.Sorted(slices.Values(names))
	if len(names) > shownMax {
		return fmt.Sprintf("%q and %d more", names[:shownMax], len(names)-shownMax)
	}
	return fmt.Sprintf("%q", names)
}

// reportTextBytesMax is a limit of MirrorService.ReportMirrors.
const reportTextBytesMax = 1024

// ReportText makes text from the source fit into a report.
func ReportText(s string) string {
	return strings.ToValidUTF8(s[:min(len(s), reportTextBytesMax)], "?")
}
