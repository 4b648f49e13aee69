package selector

import (
	"slices"
	"unicode/utf8"
)

// parseSum parses an expression with the operators + and -.
func (p *parser) parseSum() expr {
	offset := p.lookaheadToken.offset
	e := p.parseProduct()
	for p.isNextToken("+") || p.isNextToken("-") {
		e = p.parseArithmetic(offset, e, p.parseProduct)
	}
	return e
}

// parseProduct parses an expression with the operators *, / and %.
func (p *parser) parseProduct() expr {
	offset := p.lookaheadToken.offset
	e := p.parseUnary()
	for p.isNextToken("*") || p.isNextToken("/") || p.isNextToken("%") {
		e = p.parseArithmetic(offset, e, p.parseUnary)
	}
	return e
}

// parseArithmetic parses a binary operator and its right operand. The caller has already parsed the left operand, which
// starts at byte leftOffset of the selector.
func (p *parser) parseArithmetic(leftOffset int, left expr, parseRight func() expr) expr {
	operator := p.lookaheadToken.text[0]
	p.countOperator(p.lookaheadToken.offset)
	p.advance()
	rightOffset := p.lookaheadToken.offset
	return &arithmeticExpr{operator: operator, left: p.requireNumber(leftOffset, left), right: p.requireNumber(rightOffset, parseRight())}
}

// parseUnary parses a value with optional leading signs.
func (p *parser) parseUnary() expr {
	isNegative := p.isNextToken("-")
	if !isNegative && !p.isNextToken("+") {
		return p.parsePrimary()
	}
	p.advance()
	offset := p.lookaheadToken.offset
	e := p.requireNumber(offset, p.parseNested(p.parseUnary))
	if isNegative {
		return &unaryMinusExpr{e}
	}
	return e
}

// parsePrimary parses a literal, a header name or a parenthesized expression.
func (p *parser) parsePrimary() expr {
	t := p.lookaheadToken
	p.advance()
	switch {
	case t.kind == tokenLiteral:
		return &literalExpr{t.value}
	case t.kind == tokenKeyword && (t.text == "TRUE" || t.text == "FALSE"):
		return &literalExpr{truthValue(truthFromBool(t.text == "TRUE"))}
	case t.kind == tokenIdentifier:
		return p.resolveIdentifier(t)
	case t.kind == tokenSymbol && t.text == "(":
		e := p.parseNested(p.parseOr)
		p.expect(")")
		return e
	case t.kind == tokenKeyword && t.text == "NULL":
		p.fail(t.offset, "NULL cannot be used as a value; use IS NULL or IS NOT NULL")
	}
	p.fail(t.offset, "expected a header name or a value but found %s", t)
	return &literalExpr{}
}

// jmsHeaders maps JMS header names to their STOMP equivalents (JMS 2.0, section 3.8.1.1). A missing priority or
// expiration has the JMS default value.
var jmsHeaders = map[string]expr{
	"JMSType":          &headerExpr{name: "type"},
	"JMSCorrelationID": &headerExpr{name: "correlation-id"},
	"JMSTimestamp":     &headerExpr{name: "timestamp"},
	"JMSPriority":      &headerExpr{name: "priority", defaultValue: intValue(4)},
	"JMSExpiration":    &headerExpr{name: "expires", defaultValue: intValue(0)},
	"JMSDeliveryMode":  deliveryModeExpr{},
}

// deliveryOnlyHeaders lists the headers that are only set at delivery and are therefore not available to selectors.
var deliveryOnlyHeaders = map[string]bool{
	"JMSDestination": true, "JMSReplyTo": true, "JMSRedelivered": true, "JMSXDeliveryCount": true,
	"destination": true, "subscription": true, "redelivered": true, "ack": true,
}

// resolveIdentifier returns the expression for the identifier t.
func (p *parser) resolveIdentifier(t token) expr {
	switch {
	case p.isNextToken("("):
		p.fail(t.offset, "functions such as %s are not supported", t.text)
	case (t.text == "XPATH" || t.text == "XQUERY") && p.lookaheadToken.kind == tokenLiteral:
		p.fail(t.offset, "%s is not supported; selectors can test only headers, so copy the value into a header", t.text)
	case deliveryOnlyHeaders[t.text]:
		p.fail(t.offset, "%s cannot be used in a selector", t.text)
	}
	p.usesMessageID = p.usesMessageID || t.text == "JMSMessageID"
	if e, ok := jmsHeaders[t.text]; ok {
		return e
	}
	return &headerExpr{name: t.text}
}

// parseIn parses the list that follows IN.
func (p *parser) parseIn(offset int, operand expr) expr {
	if staticType(operand) != typeNull {
		p.fail(offset, "the left side of IN must be a header name")
	}
	p.countOperator(offset)
	p.expect("(")
	e := &inExpr{operand: operand, values: []string{p.parseString()}}
	for p.accept(",") {
		e.values = append(e.values, p.parseString())
	}
	p.expect(")")
	slices.Sort(e.values)
	return e
}

// parseLike parses the pattern that follows LIKE, and an optional ESCAPE clause.
func (p *parser) parseLike(offset int, operand expr) expr {
	if typ := staticType(operand); typ != typeNull && typ != typeString {
		p.fail(offset, "the left side of LIKE must be a header name or a string")
	}
	p.countOperator(offset)
	if p.likeCount++; p.likeCount > MaxLikes {
		p.fail(offset, "the selector has more than %d LIKE operators", MaxLikes)
	}
	offset = p.lookaheadToken.offset
	text, escape := p.parseString(), rune(0)
	if p.accept("ESCAPE") {
		escapeOffset := p.lookaheadToken.offset
		escapeText := p.parseString()
		if escape, _ = utf8.DecodeRuneInString(escapeText); utf8.RuneCountInString(escapeText) != 1 {
			p.fail(escapeOffset, "ESCAPE requires exactly one character")
		}
	}
	pattern, ok := compileLikePattern(text, escape)
	if !ok {
		p.fail(offset, "the LIKE pattern is longer than %d bytes", maxPatternLength)
	}
	return &likeExpr{operand: operand, pattern: pattern}
}

// parseString parses a string literal.
func (p *parser) parseString() string {
	t := p.lookaheadToken
	if t.kind != tokenLiteral || t.value.typ != typeString {
		p.fail(t.offset, "expected a string in single quotes but found %s", t)
	}
	p.advance()
	return t.value.text
}
