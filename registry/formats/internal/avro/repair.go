package avro

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// javaNumber matches the decimal forms of Java's Double.valueOf.
var javaNumber = regexp.MustCompile(`^\s*([+-]?(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?)[fFdD]?\s*$`)

// repair rewrites what only Java's parser accepts, so that every client can parse the result:
//
//   - It removes comments.
//   - It moves the definition of a type to the first use, and writes "order" in lower case.
//   - It converts a string to a number, if it is the default of a float or double.
//   - It removes the default of an enum field if it is not a symbol. Java fails when it needs it.
//
// Except for the last step, the result is the schema that Java's clients send for the same file. It
// may still be invalid.
func repair(source schema.Source) (_ schema.Source, err error) {
	source.Imports = slices.Clone(source.Imports)
	for i, imported := range source.Imports {
		source.Imports[i].Text, err = rewrite(stripComments(imported.Text), nil)
		if err != nil {
			return source, err
		}
	}

	source.Text, err = rewrite(stripComments(source.Text), nil)
	if err != nil {
		return source, err
	}

	p, _, _, err := parseAll(source.Text, source.Imports, true)
	if err != nil {
		return source, nil // the caller's parse reports this error or an earlier one
	}

	defaults := map[fieldID]string{}
	for _, d := range p.defaults {
		text, isText := d.value.(string)
		if isText && !d.field.hasDefault && p.named[d.record.name] == d.record && p.defined[d.record.name] {
			if replacement, ok := repairDefault(d.field.node, text); ok {
				defaults[fieldID{d.record.name, d.field.name}] = replacement
			}
		}
	}

	source.Text, err = rewrite(source.Text, defaults)
	return source, err
}

// repairDefault returns the JSON for an invalid default that Java accepts, or "" to remove it.
func repairDefault(n *node, text string) (string, bool) {
	if match := javaNumber.FindStringSubmatch(text); match != nil && (n.kind == "float" || n.kind == "double") {
		value, err := strconv.ParseFloat(match[1], 64)
		return strconv.FormatFloat(value, 'g', -1, 64), err == nil
	}

	isEnum := func(n *node) bool { return n.kind == "enum" }
	return "", isEnum(n) || slices.ContainsFunc(n.branches, isEnum)
}

type fieldID struct {
	record name
	field  string
}

// rewriter copies a schema, and keeps the order of its attributes.
type rewriter struct {
	bounded.Output
	defaults    map[fieldID]string
	definitions map[name]*bounded.Value
	written     map[name]bool
	moved       map[*bounded.Value]string // the spelling of the name at the new place
	isChanged   bool
}

// Resolved implements schema.Resolvable.
func (p *parsed) Resolved() (string, error) { return rewrite(p.Source, nil, p.imports...) }

// rewrite returns the text itself if it needs no change. It also copies the definitions that the text
// uses from the imports.
func rewrite(text string, defaults map[fieldID]string, imports ...schema.Import) (string, error) {
	document, err := bounded.ParseRecord([]byte(text))
	if err != nil {
		return text, nil // the parser reports a syntax error, and tolerates a repeated key
	}

	r := rewriter{
		defaults:    defaults,
		definitions: map[name]*bounded.Value{},
		written:     map[name]bool{},
		moved:       map[*bounded.Value]string{},
	}
	r.collect(document, "")
	for _, imported := range imports {
		definitions, err := bounded.ParseRecord([]byte(imported.Text))
		if err != nil {
			return "", fmt.Errorf("reference %q: %w", imported.Name, err)
		}
		r.collect(definitions, "")
	}

	r.writeType(document, "", 0)

	result, err := r.Result()
	if err != nil || !r.isChanged {
		return text, err
	}

	return string(result), nil
}

// attribute returns null for a missing attribute.
func attribute(object *bounded.Value, key string) *bounded.Value {
	i := slices.IndexFunc(object.Items, func(item *bounded.Value) bool { return item.Key == key })
	if i < 0 {
		return &bounded.Value{Raw: "null"}
	}

	return object.Items[i]
}

// definedName returns the name of the type that v defines, if any.
func definedName(v *bounded.Value, namespace string) (name, bool) {
	if own := attribute(v, "namespace"); own.IsString() {
		namespace = own.Text()
	}

	isNamed := slices.Contains([]string{"record", "error", "enum", "fixed"}, attribute(v, "type").Text())
	return qualify(attribute(v, "name").Text(), namespace), isNamed
}

// childKey returns the attribute of a schema object that holds other types, or "".
func childKey(v *bounded.Value) string {
	switch attribute(v, "type").Text() {
	case "array":
		return "items"
	case "map":
		return "values"
	case "record", "error":
		return "fields"
	}

	return ""
}

func (r *rewriter) collect(v *bounded.Value, namespace string) {
	if defined, ok := definedName(v, namespace); ok {
		r.Fail(bounded.CheckName(defined.relativeTo("")))
		r.definitions[defined] = cmp.Or(r.definitions[defined], v)
		namespace = defined.namespace
	}

	switch key := childKey(v); {
	case !r.OK():
	case v.IsArray():
		for _, branch := range v.Items {
			r.collect(branch, namespace)
		}
	case key == "fields":
		for _, f := range attribute(v, key).Items {
			r.collect(attribute(f, "type"), namespace)
		}
	case key != "":
		r.collect(attribute(v, key), namespace)
	}
}

func (r *rewriter) writeType(v *bounded.Value, namespace string, depth int) {
	if depth > schema.NestingMax {
		r.Fail(bounded.ErrNesting)
	}

	defined, isNamed := definedName(v, namespace)
	switch {
	case !r.OK():
	case v.IsString():
		r.writeReference(v, namespace, depth)
	case v.IsArray():
		r.writeList(v, func(branch *bounded.Value) { r.writeType(branch, namespace, depth+1) })
	case r.moved[v] != "":
		r.Quote(defined.relativeTo(namespace))
	case isNamed:
		r.written[defined] = true
		r.writeObject(v, defined, depth)
	case v.IsObject():
		r.writeObject(v, name{namespace: namespace}, depth)
	default:
		r.Raw(v.Raw)
	}
}

func (r *rewriter) writeList(list *bounded.Value, writeItem func(*bounded.Value)) {
	r.Raw("[")
	for _, item := range list.Items {
		r.Next()
		writeItem(item)
	}
	r.Raw("]")
}

// writeReference writes the definition instead of the name if the definition comes later.
func (r *rewriter) writeReference(v *bounded.Value, namespace string, depth int) {
	target := qualify(v.Text(), namespace)
	definition := r.definitions[target]
	if definition == nil || isPrimitive(v.Text()) || r.written[target] || r.written[qualify(v.Text(), "")] {
		r.Raw(v.Raw)
		return
	}

	r.isChanged, r.written[target], r.moved[definition] = true, true, target.relativeTo(namespace)
	r.writeObject(definition, target, depth)
}

// writeObject writes a schema object. scope is its name, or else has the enclosing namespace.
func (r *rewriter) writeObject(v *bounded.Value, scope name, depth int) {
	children := childKey(v)

	r.Raw("{")
	for _, item := range v.Items {
		if item.Key == "namespace" && r.moved[v] != "" {
			continue
		}

		r.Key(item.Key)
		switch {
		case item.Key == "name" && r.moved[v] != "":
			r.Quote(r.moved[v]) // Go's client rejects an empty "namespace"
		case item.Key != children || children == "" || children == "fields" && !item.IsArray():
			r.Raw(item.Raw)
		case children == "fields":
			r.writeList(item, func(f *bounded.Value) { r.writeField(f, scope, depth+2) })
		default:
			r.writeType(item, scope.namespace, depth+1)
		}
	}
	r.Raw("}")
}

func (r *rewriter) writeField(f *bounded.Value, record name, depth int) {
	if !f.IsObject() {
		r.Raw(f.Raw)
		return
	}

	replacement, isReplaced := r.defaults[fieldID{record, attribute(f, "name").Text()}]
	r.isChanged = r.isChanged || isReplaced

	r.Raw("{")
	for _, item := range f.Items {
		if item.Key == "default" && isReplaced && replacement == "" {
			continue
		}

		r.Key(item.Key)
		switch {
		case item.Key == "default" && isReplaced:
			r.Raw(replacement)
		case item.Key == "type":
			r.writeType(item, record.namespace, depth+1)
		case item.Key == "order" && strings.ToLower(item.Text()) != item.Text():
			r.isChanged = true
			r.Quote(strings.ToLower(item.Text()))
		default:
			r.Raw(item.Raw)
		}
	}
	r.Raw("}")
}
