/* The types of requests and of the event stream. Only tsc reads this file; the branch does not serve it.

   bin/check-page generates Schema and Operations from the OpenAPI document. The path of a request
   selects its reply and its parameters, so an unknown path, parameter or field fails the check.
   tsc follows a reply into a function only if the parameter has a type, such as Schema.InstanceReply.
   bin/page_fields.mjs reports the places where such a type is missing. */

type Verb = keyof Operations;
type IsAny<T> = unknown extends T ? true : false;

/** A segment that is known only at run time is a name, which Operations writes as {}. */
type Segment<S> = IsAny<S> extends true ? "{}" : S extends string ? ({} extends Record<S, 1> ? "{}" : S) : "{}";
type Joined<S> = S extends readonly [infer First, ...infer Rest]
  ? `${Segment<First>}/${Joined<Rest>}`
  : S extends readonly []
    ? ""
    : string;
type PathOf = <const S extends readonly unknown[]>(...segments: S) => `/${Joined<S>}`;

type Route<V extends Verb> = keyof Operations[V] & string;
type Path<V extends Verb> = Route<V> | `${Route<V>}?${string}`;
type Operation<V extends Verb, P> = Operations[V][(P extends `${infer Bare}?${string}` ? Bare : P) & Route<V>];

/** A list has names or objects, depending on `details`. The page always asks for the objects. */
type Detailed<R> = R extends Array<infer Row> ? Array<Exclude<Row, string>> : R;
type Reply<V extends Verb, P> =
  IsAny<P> extends true ? any : Operation<V, P> extends { reply: infer R } ? Detailed<R> : never;
type Given<V extends Verb, P> =
  IsAny<P> extends true
    ? any
    : Operation<V, P> extends { parameter: infer Name extends string }
      ? Partial<Record<Name, unknown>>
      : never;

interface RequestOptions<Parameters> {
  query?: Parameters;
  body?: Parameters | string;
  headers?: Record<string, string>;
  ifMatch?: string;
  signal?: AbortSignal;
  timeoutMs?: number;
}

type Send<V extends Verb> = <P extends Path<V>>(
  path: P,
  options?: RequestOptions<Given<V, NoInfer<P>>>,
) => Promise<Reply<V, P>>;

type Exchange = <P extends Path<"get">>(
  method: string,
  path: P,
  options?: RequestOptions<Given<"get", NoInfer<P>>>,
) => Promise<{ status: number; headers: Headers; data: Reply<"get", P>; tag: string | null }>;

/** Without this, `.catch(() => [])` and `.catch(() => null)` would turn a reply into `any`. */
type Known<T> = IsAny<T> extends true ? never : T extends Array<infer Row> ? (IsAny<Row> extends true ? never : T) : T;
interface Promise<T> {
  catch<Fallback>(fallback: (reason: any) => Fallback): Promise<T | Known<Awaited<Fallback>>>;
}

/** Some fields of a reply. Unlike with Pick, a renamed field is an error at each place that reads it. */
type Fields<Row, Names extends string> = { [Name in keyof Row as Name & Names]: Row[Name] };

/** The fields that identify a record of an app. */
type Named = Fields<Schema.ListedQueueReply, "app" | "name">;

/** An app or an instance in a form. A new one has no field yet. */
type WorkerRow = Partial<Schema.AppReply & Schema.InstanceReply>;
type WorkerPath = "/{}/" | "/{}/instances/{}/";
type Parameter = import("./parameters.js").Parameter;

/** A task to act on. The caller may know only its id, or only its instance. */
type TaskRow = Partial<Schema.SeenTaskReply>;

/** The bounds of a scaling policy. Those of a group may be incomplete. */
type Bounds = Partial<Schema.BoundsReply>;

/** The measures of a task's runs (performance/measures.js). Each of these replies has all of them. */
type Measured =
  Schema.NamePerformanceReply | Schema.PerformanceStepReply | Schema.RankedNameReply | Schema.ReleaseSummaryReply;
type Measure = Extract<keyof Measured, `${string}_${"s" | "bytes"}`>;

/** The rows of the stores, with the fields that live.js adds. */
type BranchRow = Schema.BranchReply & { heard_at?: number };
type QueueRow = Named & Partial<Schema.ListedQueueReply> & { is_own?: boolean };
type ScheduleRow = Schema.ScheduleReply & { runs_at?: number };

/** The vitals of a queue, to which a screen may add the number of tasks that wait for a limit. */
type QueueUsage = Schema.QueueVitalsReply & { limited?: number; paused?: number };

/** The figures of a task name, with the span that was asked for, or why there are none. */
type NamePerformance = Schema.NamePerformanceReply & { absence?: string };

/** The frames of /events/ by their names (cyme/api/streaming/rows.py). OpenAPI cannot describe them. */
interface Frames {
  message: Schema.EventReply;
  instance: Schema.InstanceReply;
  app: Schema.AppReply;
  queue: Schema.ListedQueueReply;
  branch: Schema.BranchReply;
  "instance-gone": { name: string };
  "app-gone": { name: string };
  "queue-gone": { app: string; name: string };
  "branch-gone": { name: string };
  tick: {};
  dropped: { count: number };
}
type Listeners = { [Name in keyof Frames]?: (data: Frames[Name]) => void };

type PageScreen = ReturnType<typeof import("./screens.js").screenNamed>;
type Api = typeof import("./api.js").api;
type Live = typeof import("./live.js").live;

/** What a screen gets (router.js). Dialogs get a part of it, with arguments of their own. */
interface Context {
  api?: Api;
  live?: Live;
  session?: typeof import("./session.js").session;
  go?: typeof import("./router.js").go;
  href?: typeof import("./router.js").href;
  query?: URLSearchParams;
  setQuery?: (changes: object) => void;
  signal?: AbortSignal;
  [other: string]: any;
}

/** The names of the fields of a row that are numbers. */
type NumberField<Row> = { [Name in keyof Row]: Row[Name] extends number ? Name : never }[keyof Row];
