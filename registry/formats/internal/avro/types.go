package avro

import (
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/registry/formats/bounded"
	"github.com/multiraftd/multiraftd/registry/schema"
)

type parsed struct {
	bounded.Forms
	root    *node
	imports []schema.Import
}

// node is a type. All uses of a named type share one node, so the graph can have cycles.
type node struct {
	kind    string // a primitive type, or record, enum, fixed, array, map or union
	name    name
	aliases map[name]bool

	fields       []*field
	fieldsByName map[string]*field
	element      *node // of an array or map
	branches     []*node

	// These fields of a union serve its JSON form. indexBranches sets them.
	branchesByTag map[string]int
	sharedForms   jsonForms

	symbols          []string
	symbolIndexes    map[string]int
	hasDefaultSymbol bool

	size        int64
	logicalType string
	scale       int64
	precision   int64 // 0 if a decimal does not declare it
}

type field struct {
	name         string
	aliases      []string
	node         *node
	hasDefault   bool
	defaultValue any
}

type name struct{ namespace, short string }

func qualify(text, namespace string) name {
	dot := strings.LastIndexByte(text, '.')
	if dot < 0 {
		return name{namespace, text}
	}

	return name{text[:dot], text[dot+1:]}
}

// relativeTo returns the shortest unambiguous spelling of the name within a namespace.
func (n name) relativeTo(namespace string) string {
	if n.namespace == namespace && !isPrimitive(n.short) {
		return n.short
	}

	return n.namespace + "." + n.short
}

func (n *node) String() string {
	if n.name.short == "" {
		return n.kind
	}

	return n.kind + " " + n.name.relativeTo("")
}

func (n *node) hasSymbol(symbol string) bool {
	_, ok := n.symbolIndexes[symbol]
	return ok
}

func isPrimitive(kind string) bool {
	return slices.Contains([]string{"null", "boolean", "int", "long", "float", "double", "bytes", "string"}, kind)
}
