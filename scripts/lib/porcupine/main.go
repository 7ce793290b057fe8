// Command porcupine checks histories in the format of `pycluster chaos --history` with Porcupine.
//
// Each line of standard input is one history: a JSON array of operations. For each, it prints Ok, Illegal or Unknown.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"maps"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// A transaction observes Reads and then applies Writes. End is nil if it is indeterminate.
type transaction struct {
	Begin  float64
	End    *float64
	Reads  map[string]*string
	Writes map[string]*string
}

type store = map[string]string

var model = porcupine.Model{
	Init:  func() any { return store{} },
	Equal: func(left, right any) bool { return maps.Equal(left.(store), right.(store)) },
	Step: func(state, input, _ any) (bool, any) {
		before, operation := state.(store), input.(transaction)
		for key, expected := range operation.Reads {
			value, exists := before[key]
			if exists != (expected != nil) || exists && value != *expected {
				// An indeterminate operation whose condition fails has no effect.
				return operation.End == nil, before
			}
		}
		after := maps.Clone(before)
		for key, value := range operation.Writes {
			if value == nil {
				delete(after, key)
			} else {
				after[key] = *value
			}
		}
		return true, after
	},
}

func main() {
	timeout := flag.Duration("timeout", 10*time.Second, "time limit per history")
	flag.Parse()
	decoder := json.NewDecoder(os.Stdin)
	for {
		var history []transaction
		if err := decoder.Decode(&history); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		operations := make([]porcupine.Operation, len(history))
		for index, each := range history {
			// An indeterminate operation never returns. Ordering it last is the same as omitting it.
			end := int64(math.MaxInt64)
			if each.End != nil {
				end = nanoseconds(*each.End)
			}
			operations[index] = porcupine.Operation{Input: each, Call: nanoseconds(each.Begin), Return: end}
		}
		fmt.Println(porcupine.CheckOperationsTimeout(model, operations, *timeout))
	}
}

func nanoseconds(seconds float64) int64 {
	return int64(math.Round(seconds * 1e9))
}
