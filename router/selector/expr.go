package selector

import (
	"math"
	"slices"
	"strings"
)

// expr is a node in the syntax tree of a selector.
type expr interface {
	eval(m Message) value
}

// literalExpr is a string, number or boolean literal.
type literalExpr struct{ value value }

func (e *literalExpr) eval(Message) value { return e.value }

// headerExpr evaluates to the value of a message header.
type headerExpr struct {
	name         string
	defaultValue value // Used if the header is missing.
}

func (e *headerExpr) eval(m Message) value {
	if v, ok := m.Header(e.name); ok {
		return stringValue(v)
	}
	return e.defaultValue
}

// deliveryModeExpr implements JMSDeliveryMode, which is derived from the persistent header.
type deliveryModeExpr struct{}

func (deliveryModeExpr) eval(m Message) value {
	if v, _ := m.Header("persistent"); strings.EqualFold(v, "true") {
		return stringValue("PERSISTENT")
	}
	return stringValue("NON_PERSISTENT")
}

// arithmeticExpr is a binary arithmetic operation. It always uses floating point, so 7/2 is 3.5. ActiveMQ does the
// same.
type arithmeticExpr struct {
	operator    byte
	left, right expr
}

func (e *arithmeticExpr) eval(m Message) value {
	l, r := e.left.eval(m), e.right.eval(m)
	x, leftOK := l.asNumber()
	y, rightOK := r.asNumber()
	if !leftOK || !rightOK {
		return value{} // The result is NULL if an operand is not a number.
	}
	switch e.operator {
	case '+':
		return floatValue(x.asFloat() + y.asFloat())
	case '-':
		return floatValue(x.asFloat() - y.asFloat())
	case '*':
		return floatValue(x.asFloat() * y.asFloat())
	case '/':
		return floatValue(x.asFloat() / y.asFloat())
	}
	return floatValue(math.Mod(x.asFloat(), y.asFloat()))
}

// unaryMinusExpr negates a number.
type unaryMinusExpr struct{ operand expr }

func (e *unaryMinusExpr) eval(m Message) value {
	v := e.operand.eval(m)
	x, ok := v.asNumber()
	if !ok {
		return value{}
	}
	x.intVal, x.floatVal = -x.intVal, -x.floatVal
	return x
}

// comparisonExpr compares two values. The result is unknown if either value is NULL. Values of incompatible types count
// as unequal.
type comparisonExpr struct {
	operator    string
	left, right expr
}

func (e *comparisonExpr) eval(m Message) value {
	l, r := e.left.eval(m), e.right.eval(m)
	return truthValue(compare(&l, e.operator, &r))
}

func compare(l *value, operator string, r *value) truth {
	if l.typ == typeNull || r.typ == typeNull {
		return truthUnknown
	}
	switch operator {
	case "=":
		return truthFromBool(valuesEqual(l, r))
	case "<>":
		return truthFromBool(!valuesEqual(l, r))
	}
	n, ok := compareValues(l, r)
	switch operator {
	case "<":
		ok = ok && n < 0
	case "<=":
		ok = ok && n <= 0
	case ">":
		ok = ok && n > 0
	case ">=":
		ok = ok && n >= 0
	}
	return truthFromBool(ok)
}

// betweenExpr implements BETWEEN. Both bounds are inclusive.
type betweenExpr struct{ operand, low, high expr }

func (e *betweenExpr) eval(m Message) value {
	v, low, high := e.operand.eval(m), e.low.eval(m), e.high.eval(m)
	return truthValue(min(compare(&v, ">=", &low), compare(&v, "<=", &high)))
}

// inExpr implements IN.
type inExpr struct {
	operand expr
	values  []string // Sorted.
}

func (e *inExpr) eval(m Message) value {
	v := e.operand.eval(m)
	if v.typ == typeNull {
		return v
	}
	_, isListed := slices.BinarySearch(e.values, v.text)
	return truthValue(truthFromBool(isListed))
}

// likeExpr implements LIKE.
type likeExpr struct {
	operand expr
	pattern *likePattern
}

func (e *likeExpr) eval(m Message) value {
	v := e.operand.eval(m)
	if v.typ == typeNull {
		return v
	}
	return truthValue(truthFromBool(e.pattern.match(v.text)))
}

// isNullExpr implements IS NULL.
type isNullExpr struct{ operand expr }

func (e *isNullExpr) eval(m Message) value {
	v := e.operand.eval(m)
	return truthValue(truthFromBool(v.typ == typeNull))
}

// notExpr implements NOT.
type notExpr struct{ operand expr }

func (e *notExpr) eval(m Message) value {
	v := e.operand.eval(m)
	return truthValue(-v.asTruth())
}

// andExpr implements AND. It is true if all of its terms are true.
type andExpr []expr

func (e andExpr) eval(m Message) value {
	result := truthTrue
	for _, term := range e {
		v := term.eval(m)
		if result = min(result, v.asTruth()); result == truthFalse {
			break
		}
	}
	return truthValue(result)
}

// orExpr implements OR. It is true if any of its terms is true.
type orExpr []expr

func (e orExpr) eval(m Message) value {
	result := truthFalse
	for _, term := range e {
		v := term.eval(m)
		if result = max(result, v.asTruth()); result == truthTrue {
			break
		}
	}
	return truthValue(result)
}
