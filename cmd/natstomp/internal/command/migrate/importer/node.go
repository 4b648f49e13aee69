package importer

import (
	"fmt"
	"slices"
)

// node is a file, an XML element or attribute, a JSON value or a line of a properties file. Each item of a JSON array
// has the name of the array. The methods that find nodes accept a nil node, which has no children.
type node struct {
	name, value string
	parent      *node
	children    []*node
	line        int  // the line of an XML element or of a setting in rabbitmq.conf, or 0
	isUsed      bool // the node was translated or reported; its children have their own marks
}

func (n *node) addChild(name, value string) *node {
	child := &node{name: name, value: value, parent: n}
	n.children = append(n.children, child)
	return child
}

// use marks n and its ancestors as used, and returns n.
func (n *node) use() *node {
	for m := n; m != nil && !m.isUsed; m = m.parent {
		m.isUsed = true
	}
	return n
}

// all returns the descendants of n that have the given path of names.
func (n *node) all(path ...string) (found []*node) {
	if n == nil {
		return nil
	}
	if len(path) == 0 {
		return []*node{n}
	}
	for _, child := range n.children {
		if child.name == path[0] {
			found = append(found, child.all(path[1:]...)...)
		}
	}
	return found
}

// find returns the last node with the given path, or nil. Both brokers use the last value of a repeated setting.
func (n *node) find(path ...string) *node {
	if found := n.all(path...); len(found) > 0 {
		return found[len(found)-1]
	}
	return nil
}

// peek returns the value of the node with the given path, or "".
func (n *node) peek(path ...string) string {
	if found := n.find(path...); found != nil {
		return found.value
	}
	return ""
}

// take is like peek, but marks the node as used.
func (n *node) take(path ...string) string { return n.find(path...).use().peek() }

// useChildren marks n and the children with the given names as used.
func (n *node) useChildren(names ...string) {
	for _, name := range names {
		n.use().take(name)
	}
}

// search returns the descendants of n that have the given name, at any depth.
func (n *node) search(name string) (found []*node) {
	n.walk(func(m *node) {
		if m.name == name {
			found = append(found, m)
		}
	})
	return found
}

func (n *node) walk(visit func(*node)) {
	visit(n)
	for _, child := range n.children {
		child.walk(visit)
	}
}

// labelNames are the children whose values identify a node. The report shows no other values, because they can be
// passwords.
var labelNames = []string{
	"name", "username", "user", "vhost", "queue", "topic", "physicalName", "exchange", "source", "destination", "read",
	"write", "resource", "component",
}

// describe returns the location of n for the report, such as `activemq.xml:12: policyEntry queue="a": memoryLimit`.
func (n *node) describe() string {
	if n.parent == nil {
		return n.name
	}
	text := fmt.Sprintf("%.200s", n.name)
	for _, child := range n.children[:min(len(n.children), 20)] {
		if child.value != "" && slices.Contains(labelNames, child.name) {
			text += fmt.Sprintf(" %s=%.200q", child.name, child.value)
		}
	}
	if n.line == 0 {
		return n.parent.describe() + ": " + text
	}
	file := n
	for file.parent != nil {
		file = file.parent
	}
	return fmt.Sprintf("%s:%d: %s", file.name, n.line, text)
}
