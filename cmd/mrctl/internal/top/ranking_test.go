package top

import (
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestRankingKeepsNamesInTheirCells(t *testing.T) {
	const name = "a\tb\n\x1b[2J"
	rows := []*multiraftv1.ClientUsage{{User: name, ClientId: name, Libraries: []string{name}}}

	var text strings.Builder
	newRanking(&multiraftv1.ListClientsResponse{Users: rows, Clients: rows}).writeText(&text)
	lines := strings.Split(text.String(), "\n")
	if len(lines) != 6 || strings.Count(lines[4], "\t") != strings.Count(lines[3], "\t") ||
		strings.Contains(text.String(), "\x1b") {
		t.Errorf("writeText() printed %q, want two tables of one row, without control characters", lines)
	}
}
