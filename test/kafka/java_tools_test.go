package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestToolChecksCoverTheManual(t *testing.T) {
	page, err := os.ReadFile("../../docs/coming-from-kafka.md")
	if err != nil {
		t.Fatal(err)
	}

	var checked []string
	for _, c := range toolChecks() {
		checked = append(checked, strings.Split(c.name, ",")...)
	}

	rows := regexp.MustCompile("(?m)^\\| `(kafka-[a-z-]+)` \\| (\\w+)").FindAllStringSubmatch(string(page), -1)
	if len(rows) == 0 {
		t.Fatal("the manual lists no Kafka tool")
	}
	for _, row := range rows {
		if tool, works := row[1], row[2] != "No"; works != slices.Contains(checked, tool) {
			t.Errorf("%s: the manual calls it working = %t, but a check runs it = %t", tool, works, !works)
		}
	}
}
