package authz

import "slices"

// compiledPolicy is a policy that has been indexed for evaluation. It is immutable and safe for concurrent use.
type compiledPolicy struct {
	engine            *casbinEngine
	hasDefaultMatcher bool // Whether the model uses the matcher of DefaultModel.
	rules             []Rule
	// rulesBySubject maps a rule's subject (an identity, a role or "*") to the positions of its rules in the rules
	// slice. If the model has a custom matcher, all rules are listed under "*".
	rulesBySubject         map[string][]int32
	rolesByMember          map[string][]string
	deniedSubjects         map[string]bool     // The identities and roles that have a deny rule.
	claimNames             []string            // The claims that the rules name, sorted.
	sharedDeadLetterQueues map[string][]Source // See Config.SharedDeadLetterQueues.
}

// compile indexes a policy that was parsed without errors.
func compile(e *casbinEngine, def *modelDefinition, parsed *parsedPolicy) *compiledPolicy {
	p := &compiledPolicy{
		engine: e, hasDefaultMatcher: def.hasDefaultMatcher(), rules: parsed.rules,
		rolesByMember: make(map[string][]string), rulesBySubject: make(map[string][]int32), deniedSubjects: make(map[string]bool),
	}
	for _, binding := range parsed.bindings {
		p.rolesByMember[binding.member] = append(p.rolesByMember[binding.member], binding.role)
	}
	for i := range p.rules {
		r := &p.rules[i]
		subject := r.Subject
		if r.Effect == effectDeny && subject != anyValueWildcard {
			p.deniedSubjects[subject] = true
		}
		if !p.hasDefaultMatcher {
			// A custom matcher may apply a rule to clients other than the one that the rule names. Index the rule under
			// "*", so that it is considered for every client.
			subject = anyValueWildcard
		}
		p.rulesBySubject[subject] = append(p.rulesBySubject[subject], int32(i))
	}
	slices.Sort(parsed.claimNames)
	p.claimNames = slices.Clone(slices.Compact(parsed.claimNames))
	return p
}

// decision is the result of evaluating a request.
type decision struct {
	allowed   bool
	ruleIndex int // The index of the deciding rule, or -1 if no rule decided.
	// source is set if a queue is denied because of one of its sources. It holds the request for that source. Either
	// the deciding rule denies the source, or no rule decided and the queue is a shared dead-letter queue.
	source *accessRequest
}

// decide evaluates the request r.
func (p *compiledPolicy) decide(r accessRequest) (decision, error) {
	d, err := p.decideWithSources(r)
	if sources := sharedSources(p.sharedDeadLetterQueues, r.channel); d.allowed && len(sources) > 0 && r.resource == "queues" && r.action == Read {
		return p.decideSharedQueue(r, d, sources)
	}
	return d, err
}

// decideWithSources evaluates the request r. A queue that receives the messages of another destination needs its own
// permission, and is also denied if a rule denies the same action on that source.
func (p *compiledPolicy) decideWithSources(r accessRequest) (decision, error) {
	allowed, ruleIndex, err := p.evaluate(r)
	if err != nil || !allowed {
		return decision{ruleIndex: ruleIndex}, err
	}
	for _, source := range r.sourceRequests() {
		isSourceAllowed, i, err := p.evaluate(source)
		if err != nil {
			return decision{ruleIndex: -1}, err
		}
		if !isSourceAllowed && i >= 0 && p.rules[i].Effect == effectDeny {
			return decision{ruleIndex: i, source: &source}, nil
		}
	}
	return decision{allowed: true, ruleIndex: ruleIndex}, nil
}

// evaluate reports whether the rules for the channel of r allow the request. A request is denied if its channel is
// invalid or its evaluation fails. ruleIndex is the index of the deciding rule, or -1 if no rule decided.
func (p *compiledPolicy) evaluate(r accessRequest) (allowed bool, ruleIndex int, err error) {
	if !isChannel(r.channel) {
		return false, -1, nil
	}
	return p.evaluateRules(r, p.candidateRules(r))
}

// evaluateRules is like evaluate for the rules with the given indexes, which must be in ascending order.
func (p *compiledPolicy) evaluateRules(r accessRequest, indexes []int32) (allowed bool, ruleIndex int, err error) {
	rows := make([][]string, 0, len(indexes))
	indexByRow := make([]int32, 0, len(indexes))
	for _, index := range indexes {
		rule := &p.rules[index]
		rows = append(rows, rule.casbinRow())
		indexByRow = append(indexByRow, index)
		if r.subjects.isDeniedByAlias(rule) {
			// The matcher must not learn of the alias, because a custom one could grant access for it. It gets a copy
			// of the rule that names the identity.
			row := rule.casbinRow()
			row[0] = r.subjects.identity
			rows = append(rows, row)
			indexByRow = append(indexByRow, index)
		}
	}
	allowed, ruleIndex, err = p.engine.decide(r, rows)
	if ruleIndex >= 0 {
		ruleIndex = int(indexByRow[ruleIndex])
	}
	return allowed, ruleIndex, err
}

// candidateRules returns the indexes of the rules that could match r, in ascending order.
func (p *compiledPolicy) candidateRules(r accessRequest) (indexes []int32) {
	addRulesOf := func(subject string) {
		for _, i := range p.rulesBySubject[subject] {
			if rule := &p.rules[i]; (!p.hasDefaultMatcher || rule.matchesResourceAndAction(r)) && rule.matchesChannel(r) {
				indexes = append(indexes, i)
			}
		}
	}
	addRulesOf(anyValueWildcard)
	for _, name := range r.subjects.names {
		addRulesOf(name)
	}
	for name := range r.subjects.denyAliases {
		addRulesOf(name) // The matcher rejects their allow rules.
	}
	slices.Sort(indexes)
	return indexes
}
