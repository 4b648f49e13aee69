package selector

// parser is a recursive descent parser for selectors. After the first error it behaves as if the input had ended, and
// the resulting tree is discarded.
type parser struct {
	lexer
	lookaheadToken token // The next token to be parsed.
	nestingDepth   int
	operatorCount  int
	likeCount      int
	usesMessageID  bool
	err            error
}

// parseSelector parses the whole input.
func (p *parser) parseSelector() (expr, error) {
	p.consumePrefixes()
	p.advance()
	offset := p.lookaheadToken.offset
	e := p.parseOr()
	if p.lookaheadToken.kind != tokenEOF {
		p.fail(p.lookaheadToken.offset, "expected an operator or the end of the selector but found %s", p.lookaheadToken)
	}
	return p.requireCondition(offset, e), p.err
}

// advance moves to the next token.
func (p *parser) advance() {
	if p.err != nil {
		return
	}
	t, err := p.nextToken()
	if err != nil {
		p.err, t = err, token{offset: len(p.text)}
	}
	p.lookaheadToken = t
}

// fail records an error, unless there already is one, and skips to the end of the input.
func (p *parser) fail(offset int, format string, args ...any) {
	if p.err == nil {
		p.err = p.errorAt(offset, format, args...)
	}
	p.lookaheadToken = token{offset: len(p.text)}
}

// accept consumes the next token if it is the given keyword or symbol, and reports whether it did.
func (p *parser) accept(text string) bool {
	if !p.isNextToken(text) {
		return false
	}
	p.advance()
	return true
}

// expect consumes the given keyword or symbol, and records an error if the next token is different.
func (p *parser) expect(text string) {
	if offset := p.lookaheadToken.offset; !p.accept(text) {
		p.fail(offset, "expected %s but found %s", text, p.lookaheadToken)
	}
}

// isNextToken reports whether the next token is the given keyword or symbol.
func (p *parser) isNextToken(text string) bool {
	return (p.lookaheadToken.kind == tokenSymbol || p.lookaheadToken.kind == tokenKeyword) && p.lookaheadToken.text == text
}

// parseNested calls parse for a nested expression, such as one in parentheses. It records an error if the nesting is
// deeper than MaxDepth.
func (p *parser) parseNested(parse func() expr) expr {
	p.nestingDepth++
	defer func() { p.nestingDepth-- }()
	if p.nestingDepth > MaxDepth {
		p.fail(p.lookaheadToken.offset, "the expression is nested more than %d levels deep", MaxDepth)
	}
	return parse()
}

// countOperator counts the operator at offset, and records an error if there are more than MaxOperators.
func (p *parser) countOperator(offset int) {
	if p.operatorCount++; p.operatorCount > MaxOperators {
		p.fail(offset, "the selector has more than %d comparisons and arithmetic operators", MaxOperators)
	}
}

func (p *parser) parseOr() expr {
	offset := p.lookaheadToken.offset
	e := p.parseAnd()
	if !p.isNextToken("OR") {
		return e
	}
	terms := orExpr{p.requireCondition(offset, e)}
	for p.accept("OR") {
		offset = p.lookaheadToken.offset
		terms = append(terms, p.requireCondition(offset, p.parseAnd()))
	}
	return terms
}

func (p *parser) parseAnd() expr {
	offset := p.lookaheadToken.offset
	e := p.parseNot()
	if !p.isNextToken("AND") {
		return e
	}
	terms := andExpr{p.requireCondition(offset, e)}
	for p.accept("AND") {
		offset = p.lookaheadToken.offset
		terms = append(terms, p.requireCondition(offset, p.parseNot()))
	}
	return terms
}

// parseNot parses a predicate with optional leading NOTs. As in SQL, NOT applies to the whole comparison that follows.
func (p *parser) parseNot() expr {
	if !p.accept("NOT") {
		return p.parsePredicate()
	}
	offset := p.lookaheadToken.offset
	return &notExpr{p.requireCondition(offset, p.parseNested(p.parseNot))}
}

// parsePredicate parses a value and the comparison, IS NULL, BETWEEN, LIKE or IN that may follow it.
func (p *parser) parsePredicate() expr {
	offset := p.lookaheadToken.offset
	e := p.parseSum()
	t := p.lookaheadToken
	switch {
	case t.kind == tokenSymbol && (t.text[0] == '=' || t.text[0] == '<' || t.text[0] == '>'):
		p.advance()
		p.countOperator(t.offset)
		return p.newComparison(t, e, p.parseSum())
	case p.accept("IS"):
		isNegated := p.accept("NOT")
		p.expect("NULL")
		return negateIf(isNegated, &isNullExpr{e})
	}
	negated := p.accept("NOT")
	switch {
	case p.accept("BETWEEN"):
		p.countOperator(t.offset)
		b := &betweenExpr{operand: p.requireNumber(offset, e)}
		offset = p.lookaheadToken.offset
		b.low = p.requireNumber(offset, p.parseSum())
		p.expect("AND")
		offset = p.lookaheadToken.offset
		b.high = p.requireNumber(offset, p.parseSum())
		return negateIf(negated, b)
	case p.accept("LIKE"):
		return negateIf(negated, p.parseLike(t.offset, e))
	case p.accept("IN"):
		return negateIf(negated, p.parseIn(t.offset, e))
	case negated:
		p.fail(p.lookaheadToken.offset, "expected BETWEEN, LIKE or IN but found %s", p.lookaheadToken)
	}
	return e
}
