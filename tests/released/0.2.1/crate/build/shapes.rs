//! Describes each world, interface, function and type of a WIT document, without its comments.

use std::collections::BTreeMap;

use wit_parser::{Function, Handle, InterfaceId, PackageName, Resolve, Type, TypeDefKind, TypeId, WorldItem};

/// The name of a package, with the part of its version that compatible versions share.
fn package_name(name: &PackageName) -> String {
    let version = name.version.as_ref().map(|version| match (version.major, version.minor) {
        _ if !version.pre.is_empty() => version.to_string(),
        (0, 0) => version.to_string(),
        (0, minor) => format!("0.{minor}"),
        (major, _) => major.to_string(),
    });
    format!("{}:{}@{}", name.namespace, name.name, version.unwrap_or_default())
}

fn interface_name(wit: &Resolve, id: InterfaceId) -> String {
    let interface = &wit.interfaces[id];
    let package = package_name(&wit.packages[interface.package.expect("it has a package")].name);
    format!("{package}/{}", interface.name.as_deref().unwrap_or_default())
}

fn list(parts: impl Iterator<Item = String>) -> String {
    parts.collect::<Vec<_>>().join(", ")
}

/// The structure of a type, in which aliases are resolved.
fn type_shape(wit: &Resolve, id: TypeId) -> String {
    let of = |it: &Type| shape(wit, it);
    let optional = |it: &Option<Type>| it.as_ref().map_or("_".to_owned(), of);
    let definition = &wit.types[id];
    let content = match &definition.kind {
        TypeDefKind::Type(it) => return of(it),
        TypeDefKind::Resource => definition.name.clone().unwrap_or_default(),
        TypeDefKind::Handle(Handle::Own(it) | Handle::Borrow(it)) => type_shape(wit, *it),
        TypeDefKind::Record(it) => list(it.fields.iter().map(|field| format!("{}: {}", field.name, of(&field.ty)))),
        TypeDefKind::Variant(it) => list(it.cases.iter().map(|case| format!("{}: {}", case.name, optional(&case.ty)))),
        TypeDefKind::Enum(it) => list(it.cases.iter().map(|case| case.name.clone())),
        TypeDefKind::Flags(it) => list(it.flags.iter().map(|flag| flag.name.clone())),
        TypeDefKind::Tuple(it) => list(it.types.iter().map(of)),
        TypeDefKind::Result(it) => format!("{}, {}", optional(&it.ok), optional(&it.err)),
        TypeDefKind::Option(it) | TypeDefKind::List(it) => of(it),
        _ => String::new(), // no released type is of another kind
    };
    format!("{}<{content}>", definition.kind.as_str())
}

fn shape(wit: &Resolve, it: &Type) -> String {
    match it {
        Type::Id(id) => type_shape(wit, *id),
        primitive => format!("{primitive:?}").to_lowercase(),
    }
}

fn function_shape(wit: &Resolve, function: &Function) -> String {
    let parameters = list(function.params.iter().map(|it| format!("{}: {}", it.name, shape(wit, &it.ty))));
    let result = function.result.as_ref().map(|it| shape(wit, it)).unwrap_or_default();
    format!("{}func({parameters}) -> {result}", if function.kind.is_async() { "async " } else { "" })
}

/// A line for each item: its name, a tab, and its shape.
pub(crate) fn shapes(wit: &Resolve) -> String {
    let mut shapes = BTreeMap::new();
    for (id, interface) in wit.interfaces.iter() {
        let name = interface_name(wit, id);
        shapes.extend(interface.types.iter().map(|(item, id)| (format!("{name}#{item}"), type_shape(wit, *id))));
        shapes.extend(interface.functions.iter().map(|(item, it)| (format!("{name}#{item}"), function_shape(wit, it))));
        shapes.insert(name, "interface".to_owned());
    }
    for (_, world) in wit.worlds.iter() {
        let package = package_name(&wit.packages[world.package.expect("it has a package")].name);
        let name = format!("{package}/{}", world.name);
        for (direction, items) in [("imports", &world.imports), ("exports", &world.exports)] {
            for (key, item) in items {
                let (item, shape) = match item {
                    WorldItem::Interface { id, .. } => (interface_name(wit, *id), "interface".to_owned()),
                    WorldItem::Function(it) => (wit.name_world_key(key), function_shape(wit, it)),
                    WorldItem::Type { id, .. } => (wit.name_world_key(key), type_shape(wit, *id)),
                };
                shapes.insert(format!("{name} {direction} {item}"), shape);
            }
        }
        shapes.insert(name, "world".to_owned());
    }
    shapes.iter().map(|(name, shape)| format!("{name}\t{shape}\n")).collect()
}
