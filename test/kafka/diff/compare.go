package main

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// outcomeField takes the place of a field name in the report if the difference is whether Kafka
	// and multiraftd responded at all.
	outcomeField = "(outcome)"
	// If a list item, such as a partition, is in only one cluster's response, the report shows the
	// values present and absent for it.
	present = "present"
	absent  = "absent"
)

// difference is one field that has different values in two responses.
type difference struct {
	step              *comparedRequest
	field             string   // such as Topics[a].Partitions[0].ErrorCode
	keys              []string // the parts of field that are in brackets, such as "a" and "0"
	kafka, multiraftd string
	accepted          bool
}

// comparedRequest is one request of a script, together with the responses of both clusters and
// their differences.
type comparedRequest struct {
	script   string
	number   int // the position in the script, from 1
	exchange *exchange
	request  *messageNode
	// responses holds Kafka's normalized response, followed by multiraftd's.
	responses   [2]*messageNode
	differences []*difference
	// followsDeleteRecords is true if the script has sent DeleteRecords before this request.
	followsDeleteRecords bool
}

// describe returns the request as text. A non-nil keys filters the request's lists: for example,
// the key "a" keeps only topic "a" in a list of topics. A list without any matching item is shown
// in full.
func (s *comparedRequest) describe(keys []string) string {
	text := fmt.Sprintf("%s v%d to %s", s.exchange.Key.Name(), s.exchange.Version, s.exchange.Role)
	if s.exchange.DownBroker != 0 {
		text += " (a broker is down)"
	}
	if s.followsDeleteRecords && s.exchange.Key == kmsg.ListOffsets {
		text += " (after DeleteRecords)"
	}
	if s.exchange.Note != "" {
		text += " (" + s.exchange.Note + ")"
	}
	return text + " " + selectItems(s.request, keys).String()
}

func selectItems(n *messageNode, keys []string) *messageNode {
	selected := &messageNode{name: n.name, kind: n.kind, value: n.value}
	isSelected := func(item *messageNode) bool { return slices.Contains(keys, item.name) }
	filter := n.kind == listNode && slices.ContainsFunc(n.children, isSelected) && n.name != "Records"
	for _, c := range n.children {
		if !filter || isSelected(c) {
			selected.children = append(selected.children, selectItems(c, keys))
		}
	}
	return selected
}

// comparison is the result of comparing Kafka's and multiraftd's responses to one test script.
type comparison struct {
	script       string
	steps        []*comparedRequest // the steps that were compared
	skippedSteps int                // how many of the script's later steps were not compared
	problems     []string           // why the script or its comparison could not finish
	// notRunReason is set if Kafka did not reach a state that the script needs. The requests before
	// that point are still compared.
	notRunReason string
}

// compareTranscripts compares Kafka's and multiraftd's responses to one script. It normally stops
// after a state-changing request that succeeded on only one of them, because that could cause all
// later differences.
func compareTranscripts(kafka, multiraftd *transcript, accepted acceptedDifferences) (*comparison, error) {
	c := &comparison{script: kafka.Script}
	var requests, responses [2][]*messageNode
	for side, t := range []*transcript{kafka, multiraftd} {
		var err error
		requests[side], responses[side], err = normalizeTranscript(t)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", t.Script, err)
		}
		if t == kafka && t.HasMissedState {
			c.notRunReason = fmt.Sprintf("Apache Kafka stopped after %d requests: %s", len(t.Exchanges), t.Failure)
		} else if t.Failure != "" {
			c.problems = append(c.problems, fmt.Sprintf("the script failed on %s after %d requests: %s",
				[]string{kafkaName, multiraftdName}[side], len(t.Exchanges), t.Failure))
		}
	}

	diverged := false
	for i := 0; i < min(len(kafka.Exchanges), len(multiraftd.Exchanges)) && !diverged; i++ {
		s := &comparedRequest{
			script:    c.script,
			number:    i + 1,
			exchange:  multiraftd.Exchanges[i],
			request:   requests[1][i],
			responses: [2]*messageNode{responses[0][i], responses[1][i]},
		}

		other := (&comparedRequest{exchange: kafka.Exchanges[i], request: requests[0][i]})
		if other.describe(nil) != s.describe(nil) {
			if !c.hasDifferenceIn(s.exchange.Key) {
				c.recordRequestMismatch(fmt.Sprintf("request %d differs\n      kafka:      %s\n      multiraftd: %s",
					i+1, other.describe(nil), s.describe(nil)))
			}
			diverged = true
			break
		}

		s.followsDeleteRecords = slices.ContainsFunc(kafka.Exchanges[:i], func(e *exchange) bool {
			return e.Key == kmsg.DeleteRecords
		})
		s.compareNodes("", nil, s.responses[0], s.responses[1])
		for _, d := range s.differences {
			d.accepted = accepted.accept(d)
			diverged = diverged || !kafka.Independent && d.showsStateDivergence()
		}
		c.steps = append(c.steps, s)
	}

	c.skippedSteps = max(len(kafka.Exchanges), len(multiraftd.Exchanges)) - len(c.steps)
	if c.skippedSteps > 0 && !diverged && c.notRunReason == "" {
		c.recordRequestMismatch(fmt.Sprintf("the script sent %d requests to kafka and %d to multiraftd",
			len(kafka.Exchanges), len(multiraftd.Exchanges)))
	}
	return c, nil
}

// hasDifferenceIn reports whether Kafka and multiraftd responded differently to an earlier request
// of the given type. Later requests of that type may then differ too, because some are built from
// the previous response. For example, a heartbeat repeats the assignment that it received.
func (c *comparison) hasDifferenceIn(key kmsg.Key) bool {
	return slices.ContainsFunc(c.steps, func(s *comparedRequest) bool {
		return s.exchange.Key == key && len(s.differences) > 0
	})
}

// recordRequestMismatch records that the script sent different requests to Kafka and to multiraftd.
// It does nothing if the comparison has already failed, because that failure may be the cause.
func (c *comparison) recordRequestMismatch(problem string) {
	if !c.failed() {
		c.problems = append(c.problems, problem)
	}
}

// unacceptedDifferences returns the differences that accepted.yaml does not list.
func (c *comparison) unacceptedDifferences() (all []*difference) {
	for _, s := range c.steps {
		for _, d := range s.differences {
			if !d.accepted {
				all = append(all, d)
			}
		}
	}
	return all
}

func (c *comparison) failed() bool { return len(c.problems) > 0 || len(c.unacceptedDifferences()) > 0 }

func normalizeTranscript(t *transcript) (requests, responses []*messageNode, err error) {
	n := newNormalizer(t)
	for _, e := range t.Exchanges {
		request, response, err := n.normalize(e)
		if err != nil {
			return nil, nil, err
		}
		requests = append(requests, request)
		responses = append(responses, response)
	}

	for start, end := 0, 0; start < len(responses); start = end {
		race := t.Exchanges[start].Race
		for end = start + 1; race != 0 && end < len(responses) && t.Exchanges[end].Race == race; {
			end++
		}
		sortItems(responses[start:end])
	}

	return requests, responses, nil
}

// compareNodes adds the differences between two nodes to the step.
func (s *comparedRequest) compareNodes(field string, keys []string, kafka, multiraftd *messageNode) {
	add := func(field string, keys []string, kafka, multiraftd string) {
		s.differences = append(s.differences, &difference{
			step:       s,
			field:      cmp.Or(field, outcomeField),
			keys:       keys,
			kafka:      kafka,
			multiraftd: multiraftd,
		})
	}

	if kafka.kind == scalarNode || multiraftd.kind == scalarNode || len(kafka.children)+len(multiraftd.children) == 0 {
		if a, b := valueText(field, kafka), valueText(field, multiraftd); a != b {
			add(field, keys, a, b)
		}
		return
	}

	pairs := pairChildren(kafka, multiraftd)
	// If the error codes differ, compare only the error codes. Differences in the other fields are
	// just a consequence.
	a := kafka.child("ErrorCode")
	b := multiraftd.child("ErrorCode")
	if kafka.kind == structNode && a != nil && a.value != b.value {
		pairs = [][2]*messageNode{{a, b}}
	}

	// Find the list item keys, such as topic names, that occur more often in one cluster's response
	// than in the other's. Items with such a key cannot be compared one to one.
	unpaired := map[string]bool{}
	for _, pair := range pairs {
		if pair[0] == nil || pair[1] == nil {
			unpaired[cmp.Or(pair[0], pair[1]).name] = true
		}
	}

	for _, pair := range pairs {
		name := cmp.Or(pair[0], pair[1]).name
		childField := strings.TrimPrefix(field+"."+name, ".")
		childKeys := keys
		if kafka.kind == listNode {
			childField = field + "[" + name + "]"
			childKeys = append(slices.Clip(keys), name)
		}

		switch {
		case pair[0] == nil:
			add(childField, childKeys, absent, present)
		case pair[1] == nil:
			add(childField, childKeys, present, absent)
		case !unpaired[name]:
			s.compareNodes(childField, childKeys, pair[0], pair[1])
		}
	}
}

// valueText returns the report's text for a message part whose children are not compared
// individually.
func valueText(field string, n *messageNode) string {
	switch {
	case n.kind != scalarNode && field == "":
		return outcomeResponse
	case len(n.children) > 0:
		return present
	}
	return n.String()
}

// pairChildren pairs the children of two nodes by name. A child without a partner is paired with
// nil. Children with the same name are paired in order.
func pairChildren(a, b *messageNode) (pairs [][2]*messageNode) {
	// unpaired maps a name to the indexes in pairs of a's children that have this name and no
	// partner yet.
	unpaired := map[string][]int{}
	for _, c := range a.children {
		unpaired[c.name] = append(unpaired[c.name], len(pairs))
		pairs = append(pairs, [2]*messageNode{c, nil})
	}

	for _, c := range b.children {
		if positions := unpaired[c.name]; len(positions) > 0 {
			pairs[positions[0]][1] = c
			unpaired[c.name] = positions[1:]
		} else {
			pairs = append(pairs, [2]*messageNode{nil, c})
		}
	}

	return pairs
}

// stateChangingRequests lists the requests, other than metadataChangingRequests, that change a
// cluster's state.
var stateChangingRequests = []kmsg.Key{
	kmsg.Produce, kmsg.DeleteRecords, kmsg.OffsetCommit, kmsg.OffsetDelete, kmsg.DeleteGroups,
	kmsg.JoinGroup, kmsg.SyncGroup, kmsg.LeaveGroup, kmsg.ConsumerGroupHeartbeat, kmsg.AddPartitionsToTxn,
	kmsg.AddOffsetsToTxn, kmsg.TxnOffsetCommit, kmsg.EndTxn, kmsg.ShareGroupHeartbeat, kmsg.ShareAcknowledge,
	kmsg.AlterShareGroupOffsets, kmsg.DeleteShareGroupOffsets,
}

// showsStateDivergence reports whether the difference suggests that one cluster applied the request
// and the other did not, so that their states have diverged.
func (d *difference) showsStateDivergence() bool {
	key := d.step.exchange.Key
	if !slices.Contains(stateChangingRequests, key) && !slices.Contains(metadataChangingRequests, key) {
		return false
	}
	if flag := d.step.request.child("ValidateOnly"); flag != nil && flag.value == "true" {
		return false
	}
	if key == kmsg.ConsumerGroupHeartbeat && strings.HasPrefix(d.field, "Assignment.") {
		return true // The member now owns different partitions.
	}
	if strings.HasSuffix(d.field, "ErrorCode") {
		return d.kafka == noError || d.multiraftd == noError
	}

	return d.field == outcomeField ||
		(d.kafka == absent || d.multiraftd == absent) && !strings.Contains(d.field, "Configs[") &&
			!strings.Contains(d.field, "Brokers[")
}

func isValidateOnly(req kmsg.Request) bool {
	flag := reflect.ValueOf(req).Elem().FieldByName("ValidateOnly")
	return flag.IsValid() && flag.Bool()
}
