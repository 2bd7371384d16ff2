package main

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.yaml.in/yaml/v3"
)

//go:embed accepted.yaml
var acceptedDifferencesYAML []byte

// acceptedDifferences holds the deliberate differences from Kafka. accepted.yaml describes the
// format.
type acceptedDifferences []acceptedDifference

// acceptedDifference is an entry of accepted.yaml, which lists multiraftd's deliberate differences
// from Kafka. Cases lists the response fields in which the difference appears.
type acceptedDifference struct {
	Reason string
	Cases  []*differencePattern
}

type differencePattern struct {
	Request, Versions, Field, Kafka, Multiraftd, When string
	// Whole selects the text that the When pattern must match. If it is true, the text is the whole
	// request. Otherwise the text has only the topics, partitions or other list items for which the
	// responses differ.
	Whole bool
	// Intermittent is true if the difference depends on timing or on the seed, so that a run with
	// default flags may not show it.
	Intermittent bool

	versions                                 versionRange
	field, kafka, multiraftd, requestPattern *regexp.Regexp
	// matched is true once this accepted.yaml case has matched a difference in the current run.
	matched bool
}

func parseAcceptedDifferences(text []byte) (acceptedDifferences, error) {
	var list acceptedDifferences
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(&list); err != nil {
		return nil, fmt.Errorf("parsing accepted.yaml: %w", err)
	}

	for i, entry := range list {
		if entry.Reason == "" || len(entry.Cases) == 0 {
			return nil, fmt.Errorf("accepted.yaml: entry %d needs a reason and at least one case", i+1)
		}
		for _, c := range entry.Cases {
			if err := c.compile(); err != nil {
				return nil, fmt.Errorf("accepted.yaml: %s: %w", c, err)
			}
		}
	}

	return list, nil
}

func (c *differencePattern) String() string {
	return fmt.Sprintf("%s %s %s (kafka: %s, multiraftd: %s)", c.Request, c.Versions, c.Field, c.Kafka, c.Multiraftd)
}

func (c *differencePattern) compile() (err error) {
	switch {
	case slices.Contains([]string{c.Request, c.Versions, c.Field, c.Kafka, c.Multiraftd}, ""):
		return errors.New("request, versions, field, kafka and multiraftd are required")
	case c.Kafka == "*" && c.Multiraftd == "*":
		return errors.New("at most one of the two values may be *")
	case strings.Contains(listItemKeyPattern.ReplaceAllString(c.Field, ""), "*"):
		return errors.New("the field may contain * only in brackets")
	case !isRequestName(c.Request):
		return errors.New("unknown request")
	}

	c.versions, err = parseVersions(c.Versions)
	if err != nil {
		return err
	}

	var field strings.Builder
	for part := range strings.SplitAfterSeq(c.Field, "]") {
		name, key, hasKey := strings.Cut(strings.TrimSuffix(part, "]"), "[")
		field.WriteString(regexp.QuoteMeta(name))
		if hasKey {
			field.WriteString(`\[` + wildcardPattern(key, `[^\]]*`) + `\]`)
		}
	}

	c.field = regexp.MustCompile("^" + field.String() + "$")
	c.kafka = regexp.MustCompile("^" + wildcardPattern(c.Kafka, ".*") + "$")
	c.multiraftd = regexp.MustCompile("^" + wildcardPattern(c.Multiraftd, ".*") + "$")
	c.requestPattern, err = regexp.Compile(c.When)
	return err
}

// listItemKeyPattern matches a list item's key in a field path, such as "[a]" in
// "Topics[a].ErrorCode".
var listItemKeyPattern = regexp.MustCompile(`\[[^\]]*\]`)

// wildcardPattern converts a pattern such as "NONE | INVALID_*" to a regular expression. A "|"
// separates alternatives. The anyText parameter is the regular expression that replaces each "*".
func wildcardPattern(text, anyText string) string {
	var alternatives []string
	for alternative := range strings.SplitSeq(text, "|") {
		alternatives = append(alternatives,
			strings.ReplaceAll(regexp.QuoteMeta(strings.TrimSpace(alternative)), `\*`, anyText))
	}
	return "(?:" + strings.Join(alternatives, "|") + ")"
}

func isRequestName(name string) bool {
	for key := range int16(kmsg.MaxKey + 1) {
		if kmsg.RequestForKey(key) != nil && kmsg.NameForKey(key) == name {
			return true
		}
	}
	return false
}

// parseVersions parses a range in the notation of Kafka's schemas: 3, 3-7 or 3+.
func parseVersions(text string) (versionRange, error) {
	first, last, isRange := strings.Cut(text, "-")
	if !isRange {
		last = first
		if open, ok := strings.CutSuffix(text, "+"); ok {
			first = open
			last = strconv.Itoa(math.MaxInt16)
		}
	}

	low, lowErr := strconv.ParseInt(first, 10, 16)
	high, highErr := strconv.ParseInt(last, 10, 16)
	if lowErr != nil || highErr != nil || low > high {
		return versionRange{}, fmt.Errorf("invalid versions %q: use the form 3, 3-7 or 3+", text)
	}
	return versionRange{int16(low), int16(high)}, nil
}

// accept reports whether any case in accepted.yaml matches the difference. It sets the matched
// field of every case that does.
func (list acceptedDifferences) accept(d *difference) (accepted bool) {
	e := d.step.exchange
	for _, entry := range list {
		for _, c := range entry.Cases {
			if c.Request == e.Key.Name() && c.versions.contains(e.Version) && c.field.MatchString(d.field) &&
				c.kafka.MatchString(d.kafka) &&
				c.multiraftd.MatchString(d.multiraftd) && c.matchesRequest(d) {
				accepted = true
				c.matched = true
			}
		}
	}
	return accepted
}

// matchesRequest reports whether the pattern c.When matches the request that produced the
// difference d. An empty pattern matches every request.
func (c *differencePattern) matchesRequest(d *difference) bool {
	keys := d.keys
	if c.Whole {
		keys = nil
	}
	return c.When == "" || c.requestPattern.MatchString(d.step.describe(keys))
}

// unmatchedPatterns returns the expected differences from accepted.yaml that did not occur in this
// run. It leaves out those that are marked Intermittent.
func (list acceptedDifferences) unmatchedPatterns() (cases []*differencePattern) {
	for _, entry := range list {
		for _, c := range entry.Cases {
			if !c.matched && !c.Intermittent {
				cases = append(cases, c)
			}
		}
	}
	return cases
}
