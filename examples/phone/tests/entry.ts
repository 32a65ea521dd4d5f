// The example without its screen. The test uses it as the components would.
import "expo";
import * as client from "grapevine-client";
import { openCopy } from "../data";

Object.assign(globalThis, { application: { ...client, openCopy } });
