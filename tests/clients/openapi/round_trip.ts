// Gets each sample of the program json-kinds with openapi-fetch, and puts it back.
//
//   node round_trip.js URL ROUNDS KIND...
//
// The client has types only, so tests/systems/catalogue/openapi.py also compiles each sample as a value of its generated type.

import createClient from "openapi-fetch";
import type { paths } from "./client.js";

declare const process: { argv: string[] };

const [baseUrl, rounds, ...kinds] = process.argv.slice(2);
const client = createClient<paths>({ baseUrl });

for (const kind of kinds) {
  for (let round = 0; round < Number(rounds); round++) {
    // The compiler needs one particular kind.
    const { data } = await client.POST(`/kinds/Get${kind}` as "/kinds/GetFields");
    const { error } = await client.POST(`/kinds/Put${kind}` as "/kinds/PutFields", { body: data! });
    if (error) {
      console.log(`${kind}: ${error.message}`);
      break;
    }
  }
}
