package accessspec

import (
	"encoding/csv"
	"fmt"
	"slices"
	"strings"
)

// ParseGroups parses the groups of a user, separated by commas or line breaks. A name that contains a
// comma is in double quotes.
func ParseGroups(text string) ([]string, error) {
	r := csv.NewReader(strings.NewReader(text))
	r.FieldsPerRecord, r.TrimLeadingSpace = -1, true
	lists, err := r.ReadAll()
	if err != nil {
		return nil, fmt.Errorf("invalid list of groups: %w", err)
	}
	return GroupNames(slices.Concat(lists...)), nil
}

// GroupNames removes white space and the prefix Group: from each name, and omits empty names.
func GroupNames(typed []string) (names []string) {
	for _, text := range typed {
		if name := strings.TrimPrefix(strings.TrimSpace(text), "Group:"); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// FormatGroups returns a list that ParseGroups accepts.
func FormatGroups(names []string) string {
	quoted := slices.Clone(names)
	for i, name := range names {
		if strings.ContainsAny(name, `,"`) {
			quoted[i] = `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
		}
	}
	return strings.Join(quoted, ", ")
}
