package jsonschema

import (
	"cmp"
	"encoding/json"
	"math/big"
	"strconv"
)

// bound describes the keywords for one end of a range.
type bound struct {
	inclusive, exclusive string
	types                typeSet
	direction            int // 1 if a greater value is stricter, otherwise -1
}

var bounds = []bound{
	{"minimum", "exclusiveMinimum", numbers, 1}, {"maximum", "exclusiveMaximum", numbers, -1},
	{"minLength", "", texts, 1}, {"maxLength", "", texts, -1},
	{"minItems", "", arrays, 1}, {"maxItems", "", arrays, -1},
	{"minProperties", "", objects, 1}, {"maxProperties", "", objects, -1},
}

// opaqueKeywords lists the keywords that a reader may omit, but not add or change. The other
// keywords of a group have no effect without the first.
var opaqueKeywords = []struct {
	types typeSet
	keys  []string
}{
	{allTypes, []string{"not"}}, {allTypes, []string{"if"}}, {allTypes, []string{"$ref"}},
	{texts, []string{"pattern"}},
	{arrays, []string{"contains", "minContains", "maxContains"}},
}

// anyText is the schema of a property's name.
var anyText = &node{types: texts}

func keyword[T any](n *node, key string) T {
	value, _ := n.keywords[key].(T)
	return value
}

func (n *node) subschema(key string) *node { return cmp.Or(keyword[*node](n, key), anything) }

func (n *node) describeNumber(key string) string {
	if n.keywords[key] == nil {
		return "no " + key
	}

	return key + " " + string(keyword[json.Number](n, key))
}

func (c comparison) comparePlain(reader, writer *node) {
	if writer.types&^reader.types != 0 {
		c.Report("", typeChanged, reader.types.String(), writer.types.String())
		return
	}

	c.compareEnum(reader, writer)
	for _, b := range bounds {
		if writer.types&b.types != 0 {
			c.compareBound(b, reader, writer)
		}
	}

	if writer.types&numbers != 0 {
		c.compareMultiple(reader, writer)
	}
	if writer.types&arrays != 0 {
		c.compareItems(reader, writer)
	}
	if writer.types&objects != 0 {
		c.compareProperties(reader, writer)
		c.comparePropertyNames(reader, writer)
		c.compareDependencies(reader, writer)
	}

	for _, group := range opaqueKeywords {
		for _, key := range group.keys {
			if writer.types&group.types != 0 && reader.keywords[group.keys[0]] != nil {
				c.compareOpaque(key, reader, writer)
			}
		}
	}

	if condition := reader.keywords["if"]; condition != nil && c.equal(condition, writer.keywords["if"]) {
		c.compareConditional("then", keyword[*node](reader, "then"), keyword[*node](writer, "then"))
		c.compareConditional("else", keyword[*node](reader, "else"), keyword[*node](writer, "else"))
	}
}

func (c comparison) compareOpaque(key string, reader, writer *node) {
	switch {
	case c.equal(reader.keywords[key], writer.keywords[key]):
	case writer.keywords[key] == nil:
		c.Report("", keywordOnlyInReader, key, key)
	default:
		c.Report("", keywordChanged, key, key)
	}
}

// compareConditional compares two subschemas that apply under the same condition. Either may be
// nil. The details of a failure could be wrong, because the enclosing schema applies as well.
func (c comparison) compareConditional(key string, reader, writer *node) {
	switch {
	case reader == nil || c.reads(reader, cmp.Or(writer, anything)):
	case writer == nil:
		c.Report("", keywordOnlyInReader, key, key)
	default:
		c.Report("", keywordChanged, key, key)
	}
}

func (c comparison) comparePropertyNames(reader, writer *node) {
	const key = "propertyNames"
	switch read, written := keyword[*node](reader, key), keyword[*node](writer, key); {
	case read == nil:
	case written == nil:
		c.require("", read, anyText, keywordOnlyInReader, key)
	default:
		c.compare(key, read, c.conjunction([]*node{written, anyText}))
	}
}

func (c comparison) compareDependencies(reader, writer *node) {
	for _, key := range []string{"dependencies", "dependentRequired", "dependentSchemas"} {
		read, written := keyword[members](reader, key), keyword[members](writer, key)
		for i := 0; i < len(read.names) && c.SpendOn(read.names[i]); i++ {
			name := read.names[i]
			c.compareConditional(key+"."+name, read.nodes[name], written.nodes[name])
		}
	}
}

func (c comparison) compareEnum(reader, writer *node) {
	allowed, ok := reader.keywords["enum"].([]string)
	if !ok {
		return
	}
	if writer.keywords["enum"] == nil {
		c.Report("", constraintChanged, "an enum or const", "no enum or const")
	}

	for _, value := range keyword[[]string](writer, "enum") {
		if c.SpendOn(value) && !contains(allowed, value) && typesOfValues([]string{value})&writer.types != 0 {
			c.Report("", valueMissing, value, value)
		}
	}
}

// number returns the exact value of a keyword, or nil if the keyword is absent.
func (c comparison) number(n *node, key string) *big.Rat {
	text, ok := n.keywords[key].(json.Number)
	if !ok {
		return nil
	}

	c.Spend(len(text))
	value, _ := new(big.Rat).SetString(string(text))
	return value
}

// strictest returns the keyword that determines a bound, and its value or nil.
func (c comparison) strictest(b bound, n *node) (string, *big.Rat) {
	inclusive, exclusive := c.number(n, b.inclusive), c.number(n, b.exclusive)
	if exclusive != nil && (inclusive == nil || exclusive.Cmp(inclusive)*b.direction >= 0) {
		return b.exclusive, exclusive
	}
	if inclusive == nil && b.types != numbers && b.direction > 0 {
		return b.inclusive, new(big.Rat)
	}

	return b.inclusive, inclusive
}

func (c comparison) compareBound(b bound, reader, writer *node) {
	readerKey, read := c.strictest(b, reader)
	writerKey, written := c.strictest(b, writer)
	if read == nil {
		return
	}

	if written != nil {
		margin := written.Cmp(read) * b.direction
		if margin > 0 || margin == 0 && (readerKey == b.inclusive || writerKey == b.exclusive) {
			return
		}
	}

	c.Report("", constraintChanged, reader.describeNumber(readerKey), writer.describeNumber(writerKey))
}

func (c comparison) compareMultiple(reader, writer *node) {
	const key = "multipleOf"
	read, written := c.number(reader, key), c.number(writer, key)
	if read != nil && (written == nil || !new(big.Rat).Quo(written, read).IsInt()) {
		c.Report("", constraintChanged, reader.describeNumber(key), writer.describeNumber(key))
	}
}

func (n *node) item(index int) *node {
	if tuple := keyword[[]*node](n, "prefixItems"); index < len(tuple) {
		return tuple[index]
	}

	return n.subschema("items")
}

func (c comparison) compareItems(reader, writer *node) {
	if keyword[bool](reader, "uniqueItems") && !keyword[bool](writer, "uniqueItems") {
		c.Report("", constraintChanged, "uniqueItems", "no uniqueItems")
	}

	count := max(len(keyword[[]*node](reader, "prefixItems")), len(keyword[[]*node](writer, "prefixItems")))
	for i := 0; i < count && c.Spend(1); i++ {
		c.compare("["+strconv.Itoa(i)+"]", reader.item(i), writer.item(i))
	}

	c.compare("[]", reader.subschema("items"), writer.subschema("items"))
}
