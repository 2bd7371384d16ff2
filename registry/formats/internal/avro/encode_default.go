package avro

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// encodeDefault writes a default that the parser has matched against n. A default has its own JSON
// form: it ignores logical types, and has one character for each byte.
func (e *encoder) encodeDefault(n *node, value any, depth int) error {
	if depth > schema.NestingMax {
		return bounded.ErrNesting
	}

	err := e.spend(1)
	if err != nil {
		return err
	}

	text, _ := value.(string)
	object, _ := value.(map[string]any)
	switch n.kind {
	case "boolean":
		e.writeBool(value == true)
	case "int", "long":
		integer, err := defaultNumber(value).Int(n.bits())
		e.writeLong(integer)
		return err
	case "float", "double":
		number, err := defaultNumber(value).Float(n.bits())
		e.writeFloat(n, number)
		return err
	case "string":
		e.writeString(text)
	case "bytes", "fixed":
		return e.encodeDefaultBytes(n, text)
	case "enum":
		e.writeLong(int64(n.symbolIndexes[text]))
	case "union":
		return e.encodeDefaultBranch(n, value, depth)
	case "array":
		items, _ := value.([]any)
		return e.writeBlock(len(items), func(i int) error { return e.encodeDefault(n.element, items[i], depth+1) })
	case "map":
		keys := slices.Sorted(maps.Keys(object))
		return e.writeBlock(len(keys), func(i int) error {
			e.writeString(keys[i])
			return e.encodeDefault(n.element, object[keys[i]], depth+1)
		})
	case "record":
		for _, f := range n.fields {
			member, ok := object[f.name]
			if !ok && !f.hasDefault {
				return bounded.Misfitf("the field is missing, and its default lacks the field %q", f.name)
			}
			if !ok {
				member = f.defaultValue
			}

			err = e.encodeDefault(f.node, member, depth+1)
			if err != nil {
				return err
			}
		}
	}

	return nil
}

// defaultNumber returns the default of a number type as a part of a record.
func defaultNumber(value any) *bounded.Value {
	switch value := value.(type) {
	case *wholeFloat:
		return &bounded.Value{Raw: string(value.digits)}
	case json.Number:
		return &bounded.Value{Raw: string(value)}
	}

	return &bounded.Value{Raw: fmt.Sprintf("%q", value)}
}

func (e *encoder) encodeDefaultBytes(n *node, text string) error {
	var data []byte
	for _, r := range text {
		if r > 0xff {
			return bounded.Misfitf("the field is missing, and its default has a character above U+00FF")
		}

		data = append(data, byte(r))
	}
	if n.kind == "fixed" && int64(len(data)) != n.size {
		return bounded.Misfitf("the field is missing, and its default does not have %d bytes", n.size)
	}

	e.steps += len(text) / textBytesPerStep
	e.writeBytes(n, data)
	return nil
}

func (e *encoder) encodeDefaultBranch(union *node, value any, depth int) error {
	m := defaultMatcher{isReadOnly: true}
	index := slices.IndexFunc(union.branches, func(branch *node) bool { return m.matches(branch, value) })
	e.steps += m.steps
	if index < 0 {
		return bounded.Misfitf("the field is missing, and its default fits no branch of the union")
	}

	e.writeLong(int64(index))
	return e.encodeDefault(union.branches[index], value, depth)
}
