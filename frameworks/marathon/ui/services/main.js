// Marathon's page.

import { start } from "../lib/shell.js";
import { frameworkNavigation } from "../navigation.js";
import { serviceForm } from "./form.js";
import { serviceList } from "./list.js";
import { servicePage } from "./service.js";

start({
  brand: "Mesos",
  home: "services",
  routes: {
    services: (...segments) => (segments.length > 0 ? servicePage(segments) : serviceList()),
    new: () => ({ title: "Create an app", parents: [["Apps", "#/services"]], content: serviceForm() }),
  },
  navigation: () => frameworkNavigation("services", "Marathon"),
});
