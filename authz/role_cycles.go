package authz

import (
	"slices"
	"strings"
)

// checkRoleCycles records an error for each role that inherits from itself, directly or indirectly.
func (p *parsedPolicy) checkRoleCycles() {
	finder := cycleFinder{bindingsByMember: make(map[string][]roleBinding), visitStates: make(map[string]uint8)}
	for _, binding := range p.bindings {
		finder.bindingsByMember[binding.member] = append(finder.bindingsByMember[binding.member], binding)
	}
	for _, binding := range p.bindings {
		if finder.visitStates[binding.member] == 0 {
			finder.visit(p, binding.member)
		}
	}
}

// cycleFinder finds cycles in the role bindings with a depth-first search.
type cycleFinder struct {
	bindingsByMember map[string][]roleBinding
	visitStates      map[string]uint8 // 0 for an unvisited name, otherwise visitInProgress or visitDone.
	path             []string
}

const (
	visitInProgress uint8 = iota + 1
	visitDone
)

func (f *cycleFinder) visit(policy *parsedPolicy, name string) {
	f.visitStates[name] = visitInProgress
	f.path = append(f.path, name)
	for _, binding := range f.bindingsByMember[name] {
		switch f.visitStates[binding.role] {
		case 0:
			f.visit(policy, binding.role)
		case visitInProgress:
			if !policy.hasTooManyErrors() { // formatCycle searches the path.
				policy.addError(binding.line, "role assignments form a cycle: %s", f.formatCycle(binding.role))
			}
		}
	}
	f.path = f.path[:len(f.path)-1]
	f.visitStates[name] = visitDone
}

// formatCycle formats the cycle that starts and ends at name, which must be on the current path.
func (f *cycleFinder) formatCycle(name string) string {
	const maxNamesShown = 5
	cycle := f.path[slices.Index(f.path, name):]
	if len(cycle) > maxNamesShown {
		cycle = append(slices.Clone(cycle[:maxNamesShown]), "...")
	}
	return strings.Join(cycle, " > ") + " > " + name
}
