package main

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// messageNode is a part of a normalized message: a scalar, a struct or a list of structs.
type messageNode struct {
	// name identifies the node within its parent:
	//   - for a struct field, the field name;
	//   - for an item of an unordered list, its key, such as a topic name;
	//   - for an item of an ordered list, its position.
	name     string
	kind     nodeKind
	value    string // for a scalar, its text; for a null list, nullValue; otherwise empty
	children []*messageNode
}

type nodeKind int

const (
	scalarNode nodeKind = iota
	structNode
	listNode
)

const (
	nullValue = "null"
	noError   = "NONE"
	// textBytesMax is the length above which a value is shortened to its start, size and checksum.
	textBytesMax = 80
)

func (n *messageNode) child(name string) *messageNode {
	for _, c := range n.children {
		if c.name == name {
			return c
		}
	}
	return nil
}

func (n *messageNode) String() string {
	if n.kind == scalarNode || n.value == nullValue {
		return n.value
	}

	var parts []string
	for _, c := range n.children {
		if n.kind == listNode {
			parts = append(parts, c.String())
		} else {
			parts = append(parts, c.name+":"+c.String())
		}
	}

	if n.kind == listNode {
		return "[" + strings.Join(parts, " ") + "]"
	}
	return "{" + strings.Join(parts, " ") + "}"
}

var (
	// keyFields lists the fields that identify a list item, in the order in which they form its key.
	keyFields = []string{
		"ApiKey", "Topic", "TopicID", "Partition", "Group", "MemberID", "User", "NodeID", "ReplicaID", "Entity", "Type",
		"ResourceType", "ResourcePatternType", "ResourceName", "Name", "Key", "Principal", "Operation",
		"PermissionType", "Mechanism", "GroupID",
	}
	// orderedListFields lists the fields in which the order of the items has a meaning.
	orderedListFields = []string{
		"Replicas", "ConfigSynonyms", "RecordBatches", "Records", "Headers", "Protocols", "Creations", "Filters",
	}
	// regroupableListFields names the list fields that a message splits up by topic or by resource,
	// such as the Partitions of each topic.
	regroupableListFields = []string{"Partitions", "ACLs"}

	scriptPrefixPattern = regexp.MustCompile(`kd[0-9a-f]{8}-`)
	// scramRandomPattern matches the parts of a SCRAM message that depend on the random nonces.
	scramRandomPattern = regexp.MustCompile(`\b([rpv])=[^,]+`)
)

// normalizer converts the messages of one transcript to trees that can be compared with those from
// the other cluster. It must receive the exchanges in order.
type normalizer struct {
	transcript *transcript
	// ordinalByID numbers the producer IDs and fetch session IDs in the order of their first use.
	ordinalByID map[string]int
	// generationByMember holds the generation that each member has last received from JoinGroup.
	generationByMember map[string]int32
}

func newNormalizer(t *transcript) *normalizer {
	return &normalizer{transcript: t, ordinalByID: map[string]int{}, generationByMember: map[string]int32{}}
}

// valueContext describes where in a message a value is.
type valueContext struct {
	exchange *exchange
	// request is nil while a request is being normalized. While a response is being normalized, it
	// holds the decoded request for that response.
	request    kmsg.Request
	partitions []partitionLeaderState // leaders of the enclosing topic's partitions; nil if unknown
	partition  *partitionLeaderState  // the partition that contains the value; nil if unknown
	// Epoch of the consumer group that contains the value, in a ConsumerGroupDescribe response.
	groupEpoch int64
	// describesDownBroker is true if the value is in a DescribeQuorum response and describes the
	// broker that the test has killed.
	describesDownBroker bool
}

// normalize converts an exchange's request and response to trees for the comparison. If there was
// no response, the response tree is a single node with the outcome, such as "connection closed".
func (n *normalizer) normalize(e *exchange) (request, response *messageNode, err error) {
	req, err := e.decodeRequest()
	if err != nil {
		return nil, nil, fmt.Errorf("decoding a recorded %s request: %w", e.Key.Name(), err)
	}

	request = n.convert(valueContext{exchange: e}, "", reflect.ValueOf(req))
	if e.Outcome != outcomeResponse {
		return request, &messageNode{value: e.Outcome}, nil
	}

	resp, err := decodeResponse(e.Key, e.Version, e.Response)
	if err != nil {
		return nil, nil, fmt.Errorf("decoding a recorded %s response: %w", e.Key.Name(), err)
	}

	normalizeConfigSources(resp)
	if fetched, ok := resp.(*kmsg.FetchResponse); ok {
		removeAbortedBatches(fetched)
	}
	if e.Race != 0 {
		normalizeConcurrentResponse(resp)
	}

	response = n.convert(valueContext{exchange: e, request: req}, "", reflect.ValueOf(resp))
	if joined, ok := resp.(*kmsg.JoinGroupResponse); ok && joined.Generation > 0 {
		response.child("Generation").value = relativeEpoch(int64(joined.Generation),
			int64(n.generationByMember[joined.MemberID]), "the member's last")
		n.generationByMember[joined.MemberID] = joined.Generation
	}
	return request, response, nil
}

func (n *normalizer) convert(sc valueContext, name string, v reflect.Value) *messageNode {
	switch {
	case name == "Documentation" && !v.IsNil():
		return &messageNode{name: name, value: "text"}
	case (v.Kind() == reflect.Pointer || v.Kind() == reflect.Slice) && v.IsNil() && !isStructList(v):
		return &messageNode{name: name, value: nullValue}
	case v.Kind() == reflect.Pointer:
		return n.convert(sc, name, v.Elem())
	case v.Kind() == reflect.Struct:
		return n.convertStruct(sc, name, v)
	case isStructList(v):
		return n.convertList(sc, name, v)
	case name == "Records" || name == "RecordBatches":
		return n.convertList(sc, name, reflect.ValueOf(decodeBatches(v.Bytes())))
	}
	return &messageNode{name: name, value: n.scalarText(sc, name, v)}
}

func isStructList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Struct
}

func (n *normalizer) convertStruct(sc valueContext, name string, v reflect.Value) *messageNode {
	sc = sc.forStruct(v)
	result := &messageNode{name: name, kind: structNode}
	for field, value := range v.Fields() {
		switch field.Name {
		case "Version", "ErrorMessage", "AcknowledgeErrorMessage":
		case "UnknownTags":
			if tags := value.Interface().(kmsg.Tags); tags.Len() > 0 {
				result.children = append(result.children, &messageNode{
					name:  field.Name,
					value: strconv.Itoa(tags.Len()),
				})
			}
		default:
			result.children = append(result.children, n.convert(sc, field.Name, value))
		}
	}

	// If a request names a partition that the receiving broker does not lead, add a synthetic
	// NotLeader field to that partition. Patterns in accepted.yaml can then match such requests.
	if sc.request == nil && sc.partition != nil && result.child("Partition") != nil &&
		sc.exchange.Role != "any broker" &&
		!strings.Contains(sc.exchange.Role, "coordinator") && sc.partition.Leader != sc.exchange.Broker {
		result.children = append(result.children, &messageNode{name: "NotLeader", value: "true"})
	}
	return result
}

// forStruct returns the context for the fields of the struct v. If v names a topic or a partition,
// the returned context records that topic or partition.
func (sc valueContext) forStruct(v reflect.Value) valueContext {
	if name := reflect.Indirect(v.FieldByName("Topic")); name.IsValid() && name.String() != "" {
		sc.partitions = sc.exchange.Partitions[name.String()]
	} else if id := v.FieldByName("TopicID"); id.IsValid() {
		sc.partitions = sc.exchange.Partitions[topicIDText(id.Interface().([16]byte))]
	}

	number := v.FieldByName("Partition")
	if number.IsValid() && number.Int() >= 0 && number.Int() < int64(len(sc.partitions)) {
		sc.partition = &sc.partitions[number.Int()]
	}

	switch item := v.Interface().(type) {
	case kmsg.ConsumerGroupDescribeResponseGroup:
		sc.groupEpoch = int64(item.Epoch)
	case kmsg.ShareFetchResponseTopicPartitionCurrentLeader, kmsg.ShareAcknowledgeResponseTopicPartitionCurrentLeader:
		if v.FieldByName("LeaderID").IsZero() {
			sc.partition = nil // The leader is not set, so its epoch 0 is compared exactly.
		}
	case kmsg.DescribeQuorumResponseTopicPartitionReplicaState:
		sc.describesDownBroker = item.ReplicaID == sc.exchange.DownBroker
	}

	return sc
}

func (n *normalizer) convertList(sc valueContext, name string, v reflect.Value) *messageNode {
	list := &messageNode{name: name, kind: listNode}
	if v.IsNil() {
		list.value = nullValue
	}

	for i := range v.Len() {
		item := n.convert(sc, "", v.Index(i))
		item.name = itemKey(item)
		if item.name == "" || slices.Contains(orderedListFields, name) {
			item.name = strconv.Itoa(i)
		}

		// Drop the items of other test scripts, which run concurrently. Each script prefixes its
		// names, and this script's prefix has already been stripped, so an item that still has a
		// prefix belongs to another script. Keep all items of a quota's Entity list, because
		// together they identify the quota.
		if name == "Entity" || !scriptPrefixPattern.MatchString(item.name) {
			list.children = append(list.children, item)
		}
	}

	if sc.request == nil {
		return list
	}

	list.children = mergeItemsWithSameKey(list.children)
	if !slices.Contains(orderedListFields, name) {
		sortItems(list.children)
	}

	// Report a null list as empty in two cases:
	//   - The field is not nullable. kmsg decodes an empty list in such a field as nil.
	//   - The list had items, and the code above removed them all.
	if len(list.children) == 0 && (v.Len() > 0 || !isNullableInResponse(sc.exchange.Key, name)) {
		list.value = ""
	}
	return list
}

// isNullableInResponse reports whether a list field of a response is nullable, so that clients can
// distinguish a null list from an empty one.
func isNullableInResponse(key kmsg.Key, field string) bool {
	return field == "AbortedTransactions" || key == kmsg.CreateTopics && field == "Configs" ||
		key == kmsg.DescribeClientQuotas && field == "Entries"
}

// itemKey returns the text that identifies a list item, or "" if it has no identifying field.
func itemKey(item *messageNode) string {
	var parts []string
	for _, field := range keyFields {
		c := item.child(field)
		if c == nil || c.value == nullValue || field == "TopicID" && (len(parts) > 0 || c.value == zeroID) {
			continue
		}

		if c.kind == listNode {
			for _, entity := range c.children {
				parts = append(parts, entity.name)
			}
		} else if c.value != `""` {
			parts = append(parts, c.value)
		}
	}

	if len(parts) == 0 && slices.ContainsFunc(keyFields, func(field string) bool { return item.child(field) != nil }) {
		return `""`
	}
	return strings.Join(parts, " ")
}

// mergeItemsWithSameKey hides how a broker grouped partitions or ACLs, because clients do not
// depend on that. For example, a Fetch response may list a topic twice, or list it without
// partitions. The function merges items that have the same key, and removes empty items.
func mergeItemsWithSameKey(items []*messageNode) []*messageNode {
	var kept []*messageNode
	groupByKey := map[string]*messageNode{}
	for _, item := range items {
		i := slices.IndexFunc(item.children, func(c *messageNode) bool {
			return c.kind == listNode && slices.Contains(regroupableListFields, c.name)
		})
		if i < 0 || item.child("ErrorCode") != nil {
			kept = append(kept, item)
		} else if group := groupByKey[item.name]; group != nil {
			group.children = append(group.children, item.children[i].children...)
			sortItems(group.children)
		} else if len(item.children[i].children) > 0 {
			kept = append(kept, item)
			groupByKey[item.name] = item.children[i]
		}
	}
	return kept
}

func sortItems(items []*messageNode) {
	slices.SortStableFunc(items, func(a, b *messageNode) int {
		if a.name == b.name {
			return cmp.Compare(a.String(), b.String())
		}
		return cmp.Compare(a.name, b.name)
	})
}

const zeroID = "0"

func (n *normalizer) scalarText(sc valueContext, name string, v reflect.Value) string {
	switch value := v.Interface().(type) {
	case string:
		return n.stringText(sc, name, value)
	case [16]byte:
		if value == [16]byte{} {
			return zeroID
		}
		if _, known := n.transcript.Aliases[topicIDText(value)]; !known {
			return "an unknown ID"
		}
		return n.stringText(sc, name, topicIDText(value))
	case []byte:
		if name == "SASLAuthBytes" {
			value = scramRandomPattern.ReplaceAll(value, []byte("$1=..."))
		}
		return shorten(strconv.Quote(strings.ReplaceAll(string(value), n.transcript.Prefix, "")))
	case fmt.Stringer: // an enum value, which is shown by name
		if value.String() != "UNKNOWN" {
			return value.String()
		}
	}

	switch {
	case name == "ThrottleMillis" && v.Int() > 0:
		return "a delay" // its length depends on how the cluster measures rates
	case v.CanInt():
		return cmp.Or(n.placeholderFor(sc, name, v.Int()), strconv.FormatInt(v.Int(), 10))
	case name == "Port":
		// Hide the port number, which differs between the clusters. This case sees only controller
		// ports, which are unsigned. Broker ports are signed, so the previous case handles them.
		return "a port"
	case v.Kind() == reflect.Slice:
		return n.scalarListText(sc, name, v)
	}

	return fmt.Sprint(v.Interface())
}

func (n *normalizer) stringText(sc valueContext, name, value string) string {
	switch {
	case value == "":
		return `""`
	case name == "Dir":
		return "a path"
	case name == "Name" && sc.exchange.Key == kmsg.DescribeQuorum:
		return "a listener"
	}

	text := strings.ReplaceAll(cmp.Or(n.transcript.Aliases[value], value), n.transcript.Prefix, "")
	label, _, isID := strings.Cut(text, "#")
	deleted := sc.exchange.DeletedTopics
	if slices.Contains(deleted, value) || isID && slices.Contains(deleted, n.transcript.Prefix+label) {
		text += "(deleted)"
	}
	return shorten(text)
}

func shorten(text string) string {
	if len(text) <= textBytesMax {
		return text
	}
	return fmt.Sprintf("%s...(%d bytes, CRC %08x)", text[:textBytesMax/2], len(text), crc32.ChecksumIEEE([]byte(text)))
}

func (n *normalizer) scalarListText(sc valueContext, name string, v reflect.Value) string {
	switch key := sc.exchange.Key; {
	case name == "Partitions" && (key == kmsg.ConsumerGroupHeartbeat || key == kmsg.ConsumerGroupDescribe):
		// Compare only the number of partitions, because the clusters' assignors may give a member
		// different ones.
		return fmt.Sprintf("%d partitions", v.Len())
	case (name == "Replicas" || name == "ISR") && sc.partition != nil && !sc.partition.ReplicasPlaced:
		return fmt.Sprintf("%d brokers", v.Len())
	}

	var items []string
	for i := range v.Len() {
		items = append(items, n.scalarText(sc, name, v.Index(i)))
	}

	if sc.request != nil && !slices.Contains(orderedListFields, name) {
		slices.Sort(items)
	}
	return "[" + strings.Join(items, " ") + "]"
}

func errorName(code int16) string {
	if code == 0 {
		return noError
	}
	if err := kerr.TypedErrorForCode(code); err.Code == code {
		return err.Message
	}
	return strconv.Itoa(int(code))
}

// firstError returns the first error code at any depth of a response, except the ignored errors.
func firstError(resp kmsg.Response, ignored ...*kerr.Error) error {
	var find func(v reflect.Value) error
	find = func(v reflect.Value) (err error) {
		if isStructList(v) {
			for i := 0; i < v.Len() && err == nil; i++ {
				err = find(v.Index(i))
			}
		} else if v.Kind() == reflect.Struct {
			code := v.FieldByName("ErrorCode")
			if code.IsValid() && code.Int() != 0 &&
				!slices.Contains(ignored, kerr.TypedErrorForCode(int16(code.Int()))) {
				return kerr.ErrorForCode(int16(code.Int()))
			}
			for i := 0; i < v.NumField() && err == nil; i++ {
				err = find(v.Field(i))
			}
		}
		return err
	}

	if err := find(reflect.ValueOf(resp).Elem()); err != nil {
		return fmt.Errorf("%s: %w", kmsg.NameForKey(resp.Key()), err)
	}
	return nil
}
