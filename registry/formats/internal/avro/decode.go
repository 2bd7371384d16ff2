package avro

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

var errMalformed = errors.New("the record is truncated or does not match its Avro schema")

// decoder writes at least one byte per value, so the output limit also bounds the time spent on
// values that take no input.
type decoder struct {
	bounded.Output
	input   []byte
	isTyped bool

	reader schema.Reader // nil except in DecodeValues
	// field and key name the innermost field and map entry that hold the current value.
	field, key string
}

var _ schema.Checkable = (*parsed)(nil)

func (p *parsed) Decode(payload []byte) ([]byte, error) { return p.decode(decoder{}, payload) }

func (p *parsed) DecodeTyped(payload []byte) ([]byte, error) {
	return p.decode(decoder{isTyped: true}, payload)
}

func (p *parsed) DecodeValues(payload []byte, reader schema.Reader) ([]byte, error) {
	return p.decode(decoder{isTyped: true, reader: reader}, payload)
}

func (p *parsed) Check(payload []byte, _ time.Duration) error {
	_, err := p.decode(decoder{Output: bounded.Output{OnlyChecks: true}}, payload)
	return err
}

// RecordNames returns the type of a schema without a name, as Confluent's Python client does.
func (p *parsed) RecordNames([]byte) ([]string, error) {
	switch n := p.root.name; {
	case n.short == "":
		return []string{p.root.kind}, nil
	case n.namespace == "":
		return []string{n.short}, nil
	default:
		return []string{n.namespace + "." + n.short}, nil
	}
}

func (p *parsed) decode(d decoder, payload []byte) ([]byte, error) {
	d.input = payload

	// Confluent's serializers write a top-level bytes value without its length.
	if p.root.kind == "bytes" {
		d.writeBytes(p.root, payload)
		return d.Result()
	}

	d.decode(p.root, 0)
	if len(d.input) > 0 {
		d.Fail(fmt.Errorf("the record has %d bytes after its Avro value", len(d.input)))
	}

	return d.Result()
}

func (d *decoder) readLong() int64 {
	value, size := binary.Varint(d.input)
	if size <= 0 {
		d.Fail(errMalformed)
		return 0
	}

	d.input = d.input[size:]
	return value
}

// readBytes returns eight zeros after an error, which is enough for any fixed-width number.
func (d *decoder) readBytes(size int64) []byte {
	if size < 0 || size > int64(len(d.input)) {
		d.Fail(errMalformed)
		return make([]byte, 8)
	}

	data := d.input[:size]
	d.input = d.input[size:]
	return data
}

func readChoice[T any](d *decoder, choices []T) (choice T) {
	index := d.readLong()
	if index < 0 || index >= int64(len(choices)) {
		d.Fail(errMalformed)
		return choice
	}

	return choices[index]
}

func (d *decoder) decode(n *node, depth int) {
	if depth > schema.NestingMax {
		d.Fail(bounded.ErrNesting)
	}
	if !d.OK() {
		return
	}

	switch n.kind {
	case "null":
		d.Raw("null")
	case "boolean":
		value := d.readBytes(1)[0]
		if value > 1 && d.OnlyChecks {
			d.Fail(errMalformed)
		}
		d.Raw(strconv.FormatBool(value != 0))
	case "int", "long":
		d.writeInteger(n, d.readLong())
	case "float":
		d.Float(float64(math.Float32frombits(binary.LittleEndian.Uint32(d.readBytes(4)))), 32)
	case "double":
		d.Float(math.Float64frombits(binary.LittleEndian.Uint64(d.readBytes(8))), 64)
	case "string":
		if text := string(d.readBytes(d.readLong())); d.isTyped && d.reader == nil || d.OnlyChecks {
			d.ExactQuote(text)
		} else {
			d.Quote(text)
		}
	case "bytes":
		d.writeBytes(n, d.readBytes(d.readLong()))
	case "fixed":
		d.writeBytes(n, d.readBytes(n.size))
	case "enum":
		d.Quote(readChoice(d, n.symbols))
	case "union":
		d.decodeUnion(n, depth)
	case "array":
		d.Raw("[")
		d.decodeBlocks(n, depth)
		d.Raw("]")
	case "map":
		d.Raw("{")
		d.decodeBlocks(n, depth)
		d.Raw("}")
	case "record":
		d.Raw("{")
		for _, f := range n.fields {
			d.Key(f.name)
			d.field, d.key = f.name, f.name
			d.decode(f.node, depth+1)
			if d.FailedAtKey(f.name) {
				return
			}
		}
		d.Raw("}")
	}
}

func (d *decoder) decodeBlocks(n *node, depth int) {
	field, key := d.field, d.key
	for index := 0; d.OK(); {
		count := d.readLong()
		if count == 0 {
			return
		}
		if count < 0 {
			count = -max(count, -math.MaxInt64)
			d.readLong() // the size of the block in bytes
		}

		for ; count > 0 && d.OK(); count-- {
			if n.kind == "map" {
				key = string(d.readBytes(d.readLong()))
				d.Key(key)
			} else {
				d.Next()
			}

			d.field, d.key = field, key
			d.decode(n.element, depth+1)
			if d.FailedAtIndex(index) {
				return
			}
			index++
		}
	}
}

func (d *decoder) decodeUnion(union *node, depth int) {
	branch := readChoice(d, union.branches)
	if !d.OK() || !d.isTyped || !union.needsTag(branch) || d.reader != nil && !d.readsBranch(union) {
		d.decode(branch, depth)
		return
	}

	d.Raw("{")
	d.Key(branch.tag())
	d.decode(branch, depth)
	d.Raw("}")
}

// readsBranch reports whether the reader has a path such as .amount.long for the current value.
func (d *decoder) readsBranch(union *node) bool {
	isTag := func(name string) bool {
		index, ok := union.branchesByTag[name]
		return ok && union.needsTag(union.branches[index])
	}

	return slices.ContainsFunc(d.reader.NamesAfter(d.field), isTag) ||
		d.key != d.field && slices.ContainsFunc(d.reader.NamesAfter(d.key), isTag)
}

func (d *decoder) writeInteger(n *node, value int64) {
	if n.kind == "int" && value != int64(int32(value)) {
		d.Fail(errMalformed)
	}

	if d.OnlyChecks {
		return
	}

	t := n.timeType()
	if t != nil && t.hasText(value, d.reader != nil) && (d.isTyped || !t.isTimeOfDay()) {
		d.Quote(t.toTime(value).Format(t.layout))
		return
	}

	d.Raw(strconv.FormatInt(value, 10))
}

func (d *decoder) writeBytes(n *node, data []byte) {
	switch {
	case n.isFixedUUID() && d.OK():
		d.Quote(fmt.Sprintf("%x-%x-%x-%x-%x", data[:4], data[4:6], data[6:8], data[8:10], data[10:]))
	case n.isDecimal() && len(data) <= bounded.DecimalBytesMax:
		d.Raw(bounded.DecimalOf(data, int(n.scale)).String())
	default:
		d.Bytes(data)
	}
}
