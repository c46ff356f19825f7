// The services scheduler's page.

import { start } from "../lib/shell.js";
import { frameworkNavigation } from "../navigation.js";
import { cataloguePage, packagePage } from "./catalogue.js";
import { editPage, newPage } from "./file.js";
import { stackList } from "./list.js";
import { optionsPage } from "./options.js";
import { stackPage } from "./stack.js";

start({
  brand: "Mesos",
  home: "stacks",
  routes: {
    stacks: (name) => (name ? stackPage(name) : stackList()),
    new: newPage,
    edit: (name) => (name ? editPage(name) : stackList()),
    options: (name) => (name ? optionsPage(name) : stackList()),
    packages: (name) => (name ? packagePage(name) : cataloguePage()),
  },
  navigation: () => frameworkNavigation("sections/services", "Stacks"),
});
