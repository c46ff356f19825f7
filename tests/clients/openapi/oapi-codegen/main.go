// Gets each sample of the program json-kinds with a client from oapi-codegen, and puts it back.
//
//	roundtrip URL ROUNDS KIND...
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"reflect"
	"strconv"

	"roundtrip/client"
)

// call runs an operation without parameters, and returns its decoded reply.
func call(method reflect.Value, body ...reflect.Value) (reflect.Value, error) {
	arguments := []reflect.Value{reflect.ValueOf(context.Background()), reflect.Zero(method.Type().In(1))}
	results := method.Call(append(arguments, body...))
	if err, failed := results[1].Interface().(error); failed {
		return reflect.Value{}, err
	}
	response := results[0].Elem()
	reply := response.FieldByName("JSON200")
	if reply.IsNil() {
		return reflect.Value{}, fmt.Errorf("%s", response.FieldByName("Body").Bytes())
	}
	return reply.Elem(), nil
}

func roundTrip(api reflect.Value, kind string) error {
	sample, err := call(api.MethodByName("KindsGet" + kind + "WithResponse"))
	if err != nil {
		return err
	}
	put := api.MethodByName("KindsPut" + kind + "WithResponse")
	// A type without a name, such as a tuple, is generated once for the reply and once for the body.
	text, err := json.Marshal(sample.Interface())
	if err != nil {
		return err
	}
	body := reflect.New(put.Type().In(2))
	if err := json.Unmarshal(text, body.Interface()); err != nil {
		return err
	}
	_, err = call(put, body.Elem())
	return err
}

func main() {
	api, err := client.NewClientWithResponses(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	rounds, err := strconv.Atoi(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	for _, kind := range os.Args[3:] {
		for range rounds {
			if err := roundTrip(reflect.ValueOf(api), kind); err != nil {
				fmt.Printf("%s: %.300v\n", kind, err)
				break
			}
		}
	}
}
