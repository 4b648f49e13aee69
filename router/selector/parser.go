package selector

// parser is a recursive descent parser for selectors. After the first error it behaves as if the input had ended, and
// the resulting tree is discarded.
type parser struct {
	lexer
	token        token // The next token to be parsed.
	nestingDepth int
	err          error
}

// parseSelector parses the whole input.
func (p *parser) parseSelector() (expr, error) {
	p.consumePrefixes()
	p.advance()
	offset := p.token.offset
	e := p.parseOr()
	if p.token.kind != tokenEOF {
		p.fail(p.token.offset, "%s is not expected here", p.token)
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
	p.token = t
}

// fail records an error, unless there already is one, and skips to the end of the input.
func (p *parser) fail(offset int, format string, args ...any) {
	if p.err == nil {
		p.err = p.errorAt(offset, format, args...)
	}
	p.token = token{offset: len(p.text)}
}

// accept consumes the next token if it is the given keyword or symbol, and reports whether it did.
func (p *parser) accept(text string) bool {
	if !p.isNext(text) {
		return false
	}
	p.advance()
	return true
}

// expect consumes the given keyword or symbol, and records an error if the next token is different.
func (p *parser) expect(text string) {
	if offset := p.token.offset; !p.accept(text) {
		p.fail(offset, "%s is expected, not %s", text, p.token)
	}
}

// isNext reports whether the next token is the given keyword or symbol.
func (p *parser) isNext(text string) bool {
	return (p.token.kind == tokenSymbol || p.token.kind == tokenKeyword) && p.token.text == text
}

// parseNested calls parse for a nested expression, such as one in parentheses. It records an error if the nesting is
// deeper than MaxDepth.
func (p *parser) parseNested(parse func() expr) expr {
	p.nestingDepth++
	defer func() { p.nestingDepth-- }()
	if p.nestingDepth > MaxDepth {
		p.fail(p.token.offset, "more than %d levels are nested", MaxDepth)
	}
	return parse()
}

func (p *parser) parseOr() expr {
	offset := p.token.offset
	e := p.parseAnd()
	if !p.isNext("OR") {
		return e
	}
	terms := orExpr{p.requireCondition(offset, e)}
	for p.accept("OR") {
		offset = p.token.offset
		terms = append(terms, p.requireCondition(offset, p.parseAnd()))
	}
	return terms
}

func (p *parser) parseAnd() expr {
	offset := p.token.offset
	e := p.parseNot()
	if !p.isNext("AND") {
		return e
	}
	terms := andExpr{p.requireCondition(offset, e)}
	for p.accept("AND") {
		offset = p.token.offset
		terms = append(terms, p.requireCondition(offset, p.parseNot()))
	}
	return terms
}

// parseNot parses a predicate with optional leading NOTs. As in SQL, NOT applies to the whole comparison that follows.
func (p *parser) parseNot() expr {
	if !p.accept("NOT") {
		return p.parsePredicate()
	}
	offset := p.token.offset
	return &notExpr{p.requireCondition(offset, p.parseNested(p.parseNot))}
}

// parsePredicate parses a value and the comparison, IS NULL, BETWEEN, LIKE or IN that may follow it.
func (p *parser) parsePredicate() expr {
	offset := p.token.offset
	e := p.parseSum()
	t := p.token
	switch {
	case t.kind == tokenSymbol && (t.text[0] == '=' || t.text[0] == '<' || t.text[0] == '>'):
		p.advance()
		return p.newComparison(t, e, p.parseSum())
	case p.accept("IS"):
		negated := p.accept("NOT")
		p.expect("NULL")
		return negateIf(negated, &isNullExpr{e})
	}
	negated := p.accept("NOT")
	switch {
	case p.accept("BETWEEN"):
		b := &betweenExpr{operand: p.requireNumber(offset, e)}
		offset = p.token.offset
		b.low = p.requireNumber(offset, p.parseSum())
		p.expect("AND")
		offset = p.token.offset
		b.high = p.requireNumber(offset, p.parseSum())
		return negateIf(negated, b)
	case p.accept("LIKE"):
		return negateIf(negated, p.parseLike(t.offset, e))
	case p.accept("IN"):
		return negateIf(negated, p.parseIn(t.offset, e))
	case negated:
		p.fail(p.token.offset, "BETWEEN, LIKE or IN is expected, not %s", p.token)
	}
	return e
}
