package avro

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"strings"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

const (
	// encodeStepsMax is needed because nested unions backtrack, and nested defaults multiply.
	encodeStepsMax   = 10_000_000
	textBytesPerStep = 16
)

type encoder struct {
	data  []byte
	steps int
	// looseValues counts the values that the decoder would spell differently, such as omitted
	// fields. A union prefers a branch that adds none.
	looseValues int
}

func (p *parsed) NewEncoder(string) (schema.Encoder, error) { return p.encode, nil }

func (p *parsed) encode(text []byte) ([]byte, error) {
	v, err := bounded.ParseRecord(text)
	if err != nil {
		return nil, err
	}

	// Confluent's serializers write a top-level bytes value without its length.
	if p.root.kind == "bytes" {
		return toBytes(p.root, v)
	}

	var e encoder
	err = e.encode(p.root, v)
	if err != nil {
		return nil, err
	}

	return e.data, nil
}

// spend counts steps, and checks the limits.
func (e *encoder) spend(steps int) error {
	e.steps += steps
	if e.steps > encodeStepsMax {
		return fmt.Errorf("encoding the record exceeds the limit of %d steps", encodeStepsMax)
	}
	if len(e.data) > bounded.RecordBytesMax {
		return bounded.ErrEncodedSize
	}

	return nil
}

func (e *encoder) writeLong(value int64) { e.data = binary.AppendVarint(e.data, value) }

func (e *encoder) writeString(text string) {
	e.writeLong(int64(len(text)))
	e.data = append(e.data, text...)
}

func (e *encoder) writeBytes(n *node, data []byte) {
	if n.kind == "bytes" {
		e.writeLong(int64(len(data)))
	}

	e.data = append(e.data, data...)
}

func (e *encoder) writeFloat(n *node, value float64) {
	if n.kind == "float" {
		e.data = binary.LittleEndian.AppendUint32(e.data, math.Float32bits(float32(value)))
	} else {
		e.data = binary.LittleEndian.AppendUint64(e.data, math.Float64bits(value))
	}
}

func (e *encoder) writeBool(value bool) {
	var b byte
	if value {
		b = 1
	}

	e.data = append(e.data, b)
}

// writeBlock writes an array or map as one block, and calls writeItem for each index.
func (e *encoder) writeBlock(count int, writeItem func(i int) error) error {
	if count > 0 {
		e.writeLong(int64(count))
	}

	for i := range count {
		err := writeItem(i)
		if err != nil {
			return err
		}
	}

	e.writeLong(0)
	return nil
}

// bits returns the width of a number type.
func (n *node) bits() int {
	if n.kind == "int" || n.kind == "float" {
		return 32
	}

	return 64
}

func (e *encoder) encode(n *node, v *bounded.Value) error {
	steps := 1 + len(v.Key)/textBytesPerStep + len(v.Items) + len(n.branches)
	if len(v.Items) == 0 {
		steps += len(v.Raw) / textBytesPerStep
	}

	err := e.spend(steps)
	if err != nil {
		return err
	}

	switch {
	case n.kind == "union":
		return e.encodeUnion(n, v)
	case n.kind == "record" && v.IsObject():
		return e.encodeRecord(n, v)
	case n.kind == "array" && v.IsArray():
		return e.writeBlock(len(v.Items), func(i int) error {
			return bounded.AtIndex(i, e.encode(n.element, v.Items[i]))
		})
	case n.kind == "map" && v.IsObject():
		return e.writeBlock(len(v.Items), func(i int) error {
			e.writeString(v.Items[i].Key)
			return bounded.AtKey(v.Items[i].Key, e.encode(n.element, v.Items[i]))
		})
	case n.kind == "array":
		return v.Want("an array")
	case n.kind == "record" || n.kind == "map":
		return v.Want("an object")
	}

	return e.encodeScalar(n, v)
}

func (e *encoder) encodeRecord(n *node, v *bounded.Value) error {
	members := make(map[string]*bounded.Value, min(len(v.Items), len(n.fields)))
	for _, member := range v.Items {
		e.steps += len(member.Key) / textBytesPerStep
		if n.fieldsByName[member.Key] == nil {
			return bounded.AtKey(member.Key, bounded.Misfitf("%s has no such field", n))
		}

		members[member.Key] = member
	}

	for _, f := range n.fields {
		var err error
		switch member := members[f.name]; {
		case member != nil:
			err = e.encode(f.node, member)
		case f.hasDefault:
			e.looseValues++
			err = e.encodeDefault(f.node, f.defaultValue, 0)
		default:
			err = bounded.Misfitf("the field is missing, and has no default")
		}
		if err != nil {
			return bounded.AtKey(f.name, err)
		}
	}

	return nil
}

func (e *encoder) encodeScalar(n *node, v *bounded.Value) error {
	switch n.kind {
	case "null":
		if !v.IsNull() {
			return v.Want("null")
		}
	case "boolean":
		if !v.IsBool() {
			return v.Want("true or false")
		}

		e.writeBool(v.Raw == "true")
	case "int", "long":
		return e.encodeInteger(n, v)
	case "float", "double":
		value, err := v.Float(n.bits())
		e.writeFloat(n, value)
		return err
	case "string":
		text := v.Text()
		if n.logicalType == "uuid" && !uuidPattern.MatchString(text) {
			return v.Want("a UUID")
		}
		if !v.IsString() {
			return v.Want("a string")
		}

		e.writeString(text)
	case "enum":
		index, ok := n.symbolIndexes[v.Text()]
		if !ok {
			return v.Want("a symbol of " + n.String())
		}

		e.writeLong(int64(index))
	default:
		data, err := toBytes(n, v)
		e.writeBytes(n, data)
		return err
	}

	return nil
}

func (e *encoder) encodeInteger(n *node, v *bounded.Value) error {
	t := n.timeType()
	if t != nil && !v.IsNumber() {
		value, isLoose, ok := t.parse(v.Text())
		if !ok {
			return v.Want(fmt.Sprintf("a %s such as %q", n.logicalType, t.example))
		}
		if isLoose {
			e.looseValues++
		}

		e.writeLong(value)
		return nil
	}

	value, err := v.Int(n.bits())
	if err != nil {
		return err
	}
	if t != nil && t.isTimeOfDay() && !t.hasText(value, false) {
		return v.Want(fmt.Sprintf("a %s from 0 to %d", n.logicalType, day/t.unit-1))
	}

	isShownAsText := t != nil && !t.isTimeOfDay() && t.hasText(value, false)
	if isShownAsText || v.Raw == "-0" || strings.ContainsAny(v.Raw, ".eE") {
		e.looseValues++
	}

	e.writeLong(value)
	return nil
}

// toBytes converts a value of type bytes or fixed.
func toBytes(n *node, v *bounded.Value) ([]byte, error) {
	if n.isFixedUUID() {
		if !uuidPattern.MatchString(v.Text()) {
			return nil, v.Want("a UUID")
		}

		return hex.DecodeString(strings.ReplaceAll(v.Text(), "-", ""))
	}
	if n.isDecimal() && v.IsNumber() {
		return toDecimal(n, v)
	}

	data, err := v.Bytes()
	switch {
	case n.isDecimal() && len(data) <= bounded.DecimalBytesMax:
		// A number in quotes, such as "1250", can be valid base64.
		return nil, v.Want("a number without quotes")
	case err == nil && n.kind == "fixed" && int64(len(data)) != n.size:
		return nil, v.Want(fmt.Sprintf("%d bytes in base64", n.size))
	}

	return data, err
}

func toDecimal(n *node, v *bounded.Value) ([]byte, error) {
	number, ok := v.Decimal()
	if ok {
		number, ok = number.Rescale(int(n.scale))
	}
	if !ok {
		return nil, v.Want(fmt.Sprintf("at most %d digits after the point", n.scale))
	}
	if n.precision > 0 && int64(number.Precision()) > n.precision {
		return nil, v.Want(fmt.Sprintf("at most %d digits, including %d after the point", n.precision, n.scale))
	}

	data := number.Bytes(int(n.size))
	if n.kind == "fixed" && int64(len(data)) != n.size {
		return nil, v.Want(fmt.Sprintf("a decimal that fits in %d bytes", n.size))
	}

	return data, nil
}
